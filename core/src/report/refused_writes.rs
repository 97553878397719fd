//! Reports running primaries that reject writes, quoting the error that clients see.

use super::types::{Problem, short_list};
use crate::api::StatusReason;
use crate::model::advice::{Advice, Remedy};
use crate::model::failover_settings::FailoverMode;
use crate::model::minority::longest_pause_ms;
use crate::model::pacing::LONGEST_PAUSE_MS;
use crate::model::quantity::format_bytes;
use crate::model::valkey_config::{MAXMEMORY, is_marked_by_guard};
use crate::model::writes::{MIN_REPLICAS, Rejection, WriteRefusal};
use crate::model::{NodeReport, Shard};
use crate::plan::analysis::fences::fast::is_tripped;
use crate::plan::analysis::forks;
use crate::plan::analysis::settings::has_lowered_maxmemory;
use crate::resources::valkey_conf;
use crate::view::{ClusterView, Member};

/// The longest write pause during a planned failover, plus a margin, in milliseconds.
const HAND_OVER_PAUSE_MS: u64 = 1_000;

/// The prefix of a Valkey error reply, and the corresponding status reason.
struct ErrorReply {
    prefix: &'static str,
    reason: StatusReason,
}

const NOREPLICAS: ErrorReply = ErrorReply { prefix: "NOREPLICAS", reason: StatusReason::TooFewReplicas };
const MISCONF: ErrorReply = ErrorReply { prefix: "MISCONF", reason: StatusReason::PersistenceFailed };

/// All error replies that map to a status reason. This module only reports `NOREPLICAS` and `MISCONF` itself.
/// The others are listed so that a client's error can be mapped to its reason.
const ERROR_REPLIES: [ErrorReply; 6] = [
    NOREPLICAS,
    MISCONF,
    ErrorReply { prefix: "ERR max number of clients", reason: StatusReason::TooManyClients },
    ErrorReply { prefix: "BUSY", reason: StatusReason::NodeBusy },
    ErrorReply { prefix: "NOAUTH", reason: StatusReason::PasswordUndone },
    ErrorReply { prefix: "CLUSTERDOWN The cluster is down", reason: StatusReason::NodeClusterDown },
];

impl ErrorReply {
    /// Builds the problem for Pods that return this error. `detail` is the error text after the prefix.
    fn into_problem(self, pods: &str, detail: &str, cause: &str, next: &str) -> Problem {
        let problem = format!("Writes are failing on {pods}: \"{} {detail}\"; {cause}", self.prefix);
        Problem::new(self.reason, Advice::new(problem, next))
    }
}

/// Maps a server's error reply to a status reason, if there is one.
pub fn reason_for_error_reply(reply: &str) -> Option<StatusReason> {
    ERROR_REPLIES.into_iter().find(|error| reply.starts_with(error.prefix)).map(|error| error.reason)
}

/// Returns one problem for each cause of rejected writes.
pub(super) fn refused_writes(v: &ClusterView<'_>) -> Vec<Problem> {
    let mut members_by_cause: Vec<(WriteRefusal, Vec<&Member<'_>>)> = Vec::new();
    for (member, node) in v.shards().filter_map(|(shard, _)| v.primary(shard)) {
        let Some(refusal) = reported_refusal(v, member, node) else {
            continue;
        };
        match members_by_cause
            .iter_mut()
            .find(|(known, _)| std::mem::discriminant(known) == std::mem::discriminant(&refusal))
        {
            Some((_, members)) => members.push(member),
            None => members_by_cause.push((refusal, vec![member])),
        }
    }
    let problems =
        members_by_cause.into_iter().map(|(refusal, members)| refusal_problem(v, refusal, &members));
    problems.chain(memory_full(v)).collect()
}

/// Returns why a primary rejects writes, unless the operator means it to.
pub(super) fn reported_refusal(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
) -> Option<WriteRefusal> {
    node.write_refusal().filter(|refusal| !is_caused_by_operator(v, member, node, *refusal))
}

/// Whether a primary is too full for writes, or keeps rejecting them with `OOM`.
pub(super) fn is_out_of_memory(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let (s, uid) = (v.snapshot, &member.pod.uid);
    node.memory.is_some_and(|memory| memory.is_full(s.history.out_of_memory.contains(uid)))
        || s.monitors
            .symptoms
            .get(uid)
            .is_some_and(|symptoms| symptoms.rejection == Some(Rejection::OutOfMemory))
}

/// Whether the operator itself caused the rejection: through a fence, or transiently during formation, a failover,
/// or a fork. During a fork, the operator's fork guard pauses writes to keep the node within its memory limit. The
/// guard marks its long pauses in the node's settings. An unmarked pause is attributed to the operator if it is no
/// longer than one that the operator could have set.
fn is_caused_by_operator(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    refusal: WriteRefusal,
) -> bool {
    let s = v.snapshot;
    match refusal {
        WriteRefusal::Paused { .. } if is_marked_by_guard(&node.config) => true,
        WriteRefusal::Paused { ms }
            if s.desired.failover.mode == FailoverMode::Safe && ms <= longest_pause_ms(s).unsigned_abs() =>
        {
            true
        }
        WriteRefusal::Paused { ms } => {
            let is_guarded = s.kubernetes.transfers.is_backing_up()
                || node.syncs.is_forked
                || forks::running_guard(v, member).is_some();
            ms <= if is_guarded { LONGEST_PAUSE_MS } else { HAND_OVER_PAUSE_MS }
        }
        WriteRefusal::TooFewReplicas { .. } if is_tripped(v, node) => true,
        WriteRefusal::TooFewReplicas { wanted } => {
            let is_failing_over =
                s.history.recent_planned_failovers(s.now).any(|change| change.shard == member.pod.shard);
            wanted <= u64::from(s.desired.replicas) && (is_failing_over || !s.recorded.formation_complete)
        }
        WriteRefusal::FailingAof | WriteRefusal::FailedSnapshot => false,
    }
}

fn refusal_problem(v: &ClusterView<'_>, refusal: WriteRefusal, members: &[&Member<'_>]) -> Problem {
    let desired = &v.snapshot.desired;
    let pods = short_list(members.iter().map(|m| m.pod.name.to_string()).collect());
    let persistence_problem = |detail: &str, setting: &str| {
        MISCONF.into_problem(&pods, detail, &format!("{setting} was set manually, but Pods have no disk"), "")
    };
    match refusal {
        WriteRefusal::FailingAof => persistence_problem("Errors writing to the AOF file", "appendonly"),
        WriteRefusal::FailedSnapshot => persistence_problem(
            "Valkey is configured to save RDB snapshots, but it's currently unable to persist to disk",
            "save",
        ),
        WriteRefusal::TooFewReplicas { wanted } => {
            let (shortfall, remedy) = if wanted > u64::from(desired.replicas) {
                (format!("spec.replicas is {}", desired.replicas), "raise spec.replicas")
            } else {
                ("fewer replicas are in sync".to_owned(), "wait for them")
            };
            let cause = format!("{MIN_REPLICAS} is {wanted}, but {shortfall}");
            let next = format!("{remedy}, or lower the setting in spec.config");
            NOREPLICAS.into_problem(&pods, "Not enough good replicas to write", &cause, &next)
        }
        WriteRefusal::Paused { .. } => {
            let (key, first) = (&desired.key, members.first().map_or_default(|m| m.pod.name.as_str()));
            let problem = format!("Writes are blocked on {pods}: a client has sent CLIENT PAUSE");
            let next = format!(
                "to resume them, run: kubectl valkey cli {} -n {} --pod {first} -- client unpause",
                key.name, key.namespace
            );
            Problem::new(StatusReason::WritesPaused, Advice::new(problem, next))
        }
    }
}

/// Reports primaries that reject writes because they have reached `maxmemory`. The message shows the
/// limit rather than the usage, which changes constantly.
fn memory_full(v: &ClusterView<'_>) -> Option<Problem> {
    let describe_if_full = |shard: Shard| {
        let (member, node) = v.primary(shard)?;
        let memory = node.memory.filter(|_| is_out_of_memory(v, member, node))?;
        let cause = if has_lowered_maxmemory(member) { ", lowered because of memory pressure" } else { "" };
        Some(format!("shard {shard} ({}{cause})", format_bytes(memory.limit)))
    };
    let shards: Vec<String> = v.shards().filter_map(|(shard, _)| describe_if_full(shard)).collect();
    (!shards.is_empty()).then(|| {
        // Raising the memory limit only helps if `maxmemory` is derived from it, rather than set in `spec.config`
        // or manually.
        let desired = &v.snapshot.desired;
        let is_derived = valkey_conf::memory_limit(desired).is_some()
            && !desired.config.keys().any(|key| key.eq_ignore_ascii_case(MAXMEMORY));
        let field = if is_derived { "spec.resources.limits.memory" } else { "maxmemory in spec.config" };
        let problem =
            format!("Writes are failing because maxmemory has been reached: {}", short_list(shards));
        let next = format!("raise {field}, add shards, delete keys, or {}", eviction_advice(v));
        let mut remedies = Vec::from_iter(is_derived.then_some(Remedy::RaiseMemoryLimit));
        remedies.push(Remedy::RaiseShards);
        Problem { remedies, ..Problem::new(StatusReason::MemoryFull, Advice::new(problem, next)) }
    })
}

fn eviction_advice(v: &ClusterView<'_>) -> &'static str {
    if v.responding().any(|(_, node)| node.memory.is_some_and(|memory| memory.evicts_only_expiring)) {
        "set TTLs, since a volatile policy only evicts keys with a TTL; a cache can set maxmemory-policy to allkeys-lru"
    } else {
        "for a cache, set maxmemory-policy in spec.config to one that evicts keys"
    }
}
