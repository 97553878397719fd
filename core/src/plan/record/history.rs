//! Maintains `status.history`.
//!
//! A failover is added when `status.topology` changes, and an exit when its Pod is not listed yet. Both are stored
//! with the history, so nothing is added twice, whichever operator process runs the pass.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::losses::Loss;
use super::pass::FinishedPass;
use crate::api::convert::{api_time, moment_of};
use crate::api::history_status::{HistoryEntry, HistoryKind, WORKER_SHUTDOWN};
use crate::api::{ShardTopology, ValkeyClusterStatus};
use crate::model::crash::{CrashLog, SIGKILL, signal_of};
use crate::model::outages::{Outage, OutageCause};
use crate::model::quantity::format_bytes;
use crate::model::{Moment, Phase, Pod, Shard};
use crate::view::outage_history::outages_after;

/// The shortest outage that is listed if the primary returns.
const MIN_OUTAGE: Duration = Duration::from_secs(5);
/// How long after its end an outage can explain a change in the status. A standby needs 20 s to become the leader.
const MAX_REPORT_DELAY: Duration = Duration::from_mins(2);
/// How many crashes keep their stack traces.
const MAX_STACK_TRACES: usize = 5;
/// The maximum length of a message, in bytes.
const MAX_MESSAGE_BYTES: usize = 400;

/// Returns the history after this pass. `status` has the pass's topology and last loss.
pub(super) fn history(
    pass: &FinishedPass<'_>,
    status: &ValkeyClusterStatus,
    losses: &[Loss],
) -> Vec<HistoryEntry> {
    let mut history = pass.last.history.clone();
    for entry in primary_changes(pass, &status.topology) {
        add_or_merge(&mut history, entry);
    }
    if !pass.snapshot.desired.deleting {
        for entry in pass.snapshot.kubernetes.pods.values().filter_map(exit_entry) {
            add_or_merge(&mut history, entry);
        }
    }
    for loss in losses {
        history.insert(0, loss_entry(pass, loss));
    }
    // The loss may be older than the history, or the pass that found it may have failed to write the status.
    if let Some(loss) = &status.last_loss
        && !history.iter().any(|entry| entry.kind == HistoryKind::Loss && entry.time >= loss.time)
    {
        history
            .insert(0, HistoryEntry::new(loss.time.clone(), HistoryKind::Loss, &loss.reason, &loss.message));
    }
    within_limits(history)
}

/// Returns an entry for each shard that has a primary again, or another one.
fn primary_changes(pass: &FinishedPass<'_>, topology: &[ShardTopology]) -> Vec<HistoryEntry> {
    if topology == pass.last.topology {
        return Vec::new();
    }
    let s = pass.snapshot;
    let outages = outages_after(&s.history.outages, s, |shard| pass.view.members(shard));
    let served = pass.last.topology.iter().filter(|last| !last.slots.is_empty());
    let before: BTreeMap<i32, &ShardTopology> = served.map(|last| (last.shard, last)).collect();
    let change = |current: &ShardTopology| {
        let (last, successor) = (*before.get(&current.shard)?, &current.primary.as_ref()?.pod);
        if last.primary.as_ref().is_some_and(|primary| primary.pod == *successor) {
            return None;
        }
        let log = outages.0.get(&Shard(current.shard.try_into().ok()?));
        let seen = log.and_then(|log| {
            let outage = log.outage.as_ref()?;
            let ended = outage.ended.filter(|ended| s.now < *ended + MAX_REPORT_DELAY)?;
            Some((outage, ended, outage.primary.uid == log.primary.uid))
        });
        let entry = match seen {
            // Another operator process may have recorded a primary that this one never saw.
            Some((outage, ended, true)) => {
                unseen_failover_entry(last, successor, s.now).or_else(|| return_entry(outage, ended))?
            }
            Some((outage, ended, false)) => {
                HistoryEntry { successor: successor.clone(), ..failover_entry(outage, ended) }
            }
            None => unseen_failover_entry(last, successor, s.now)?,
        };
        Some(HistoryEntry { shard: Some(current.shard), ..entry })
    };
    topology.iter().filter_map(change).collect()
}

/// Returns the entry for a primary that has returned, unless it was away only briefly.
fn return_entry(outage: &Outage, ended: Moment) -> Option<HistoryEntry> {
    let is_notable =
        outage.cause > OutageCause::PodDeleted && ended.duration_since(outage.began) >= MIN_OUTAGE;
    is_notable.then(|| HistoryEntry { kind: HistoryKind::Outage, ..failover_entry(outage, ended) })
}

fn failover_entry(outage: &Outage, ended: Moment) -> HistoryEntry {
    let description = match outage.cause {
        OutageCause::Demoted => {
            "it handed over without a request from this operator, as after CLUSTER FAILOVER"
        }
        OutageCause::PodDeleted => "its Pod was deleted",
        OutageCause::NodeSilent => "it stopped responding, but its connections stayed open",
        OutageCause::NodeBusy => "it was running a script or function",
        OutageCause::NodeRefuses => "it refused connections",
        OutageCause::WorkerUnreachable => "its worker was down or cut off",
    };
    let is_planned = outage.hand_over.is_some() || outage.cause == OutageCause::Demoted;
    let kind = if is_planned { HistoryKind::PlannedFailover } else { HistoryKind::Failover };
    let (reason, message) = match &outage.hand_over {
        Some(hand_over) => (hand_over.why.to_string(), hand_over.note.as_str()),
        None => (format!("{:?}", outage.cause), description),
    };
    HistoryEntry {
        pod: outage.primary.name.to_string(),
        pod_uid: outage.primary.uid.to_string(),
        worker: outage.primary.worker.as_ref().map_or_default(ToString::to_string),
        downtime_ms: Some(ended.since(outage.began)),
        ..HistoryEntry::new(api_time(outage.began), kind, reason, message)
    }
}

/// Returns the entry for a failover that only the `last` topology reveals.
fn unseen_failover_entry(last: &ShardTopology, successor: &str, now: Moment) -> Option<HistoryEntry> {
    if last.primary.is_none() && last.replicas.iter().all(|replica| replica.pod != successor) {
        return None;
    }
    let message = "it began before this operator process was watching, so the time is when it was noticed";
    let (pod, worker) = last.primary.clone().map_or_default(|primary| (primary.pod, primary.worker));
    let entry = HistoryEntry::new(api_time(now), HistoryKind::Failover, "Unknown", message);
    Some(HistoryEntry { pod, worker, successor: successor.to_owned(), ..entry })
}

/// Returns the entry for a Pod whose server has exited. A deleted Pod only gets one if it crashed.
fn exit_entry(pod: &Pod) -> Option<HistoryEntry> {
    let Phase::Finished { at, .. } = pod.phase else { return None };
    let (reason, message) =
        pod.problem.as_ref().map_or(("", ""), |p| (p.reason.as_str(), p.message.as_str()));
    let out_of_memory = match pod.memory_limit {
        Some(limit) => {
            format!("the kernel killed it because memory ran out; its limit was {}", format_bytes(limit))
        }
        None => "the kernel killed it because the worker ran out of memory; it had no limit".to_owned(),
    };
    let (reason, message, stack_trace) = match (&pod.crash_log, pod.exit_code.and_then(signal_of)) {
        (CrashLog::Read(report), _) => ("Crashed", report.cause.as_str(), report.stack_trace.clone()),
        _ if reason == "OOMKilled" => (reason, out_of_memory.as_str(), Vec::new()),
        _ if pod.terminating => return None,
        _ if pod.disrupted && reason != "Evicted" => (WORKER_SHUTDOWN, message, Vec::new()),
        _ if !["", "Error", "Completed"].contains(&reason) => (reason, message, Vec::new()),
        (_, Some(SIGKILL)) => ("Killed", message, Vec::new()),
        (_, Some(_)) => ("Crashed", message, Vec::new()),
        (_, None) => ("Exited", message, Vec::new()),
    };
    Some(HistoryEntry {
        shard: Some(pod.shard.0.into()),
        pod: pod.name.to_string(),
        pod_uid: pod.uid.to_string(),
        worker: pod.worker.as_ref().map_or_default(ToString::to_string),
        stack_trace,
        ..HistoryEntry::new(api_time(at), HistoryKind::Exit, reason, message)
    })
}

fn loss_entry(pass: &FinishedPass<'_>, loss: &Loss) -> HistoryEntry {
    let s = pass.snapshot;
    let mut shards = s.recorded.slots.iter().filter(|(_, slots)| slots.overlaps(&loss.slots));
    let only_shard = shards.next().filter(|_| shards.next().is_none());
    let entry = HistoryEntry::new(api_time(s.now), HistoryKind::Loss, loss.reason.as_str(), &loss.message);
    HistoryEntry { shard: only_shard.map(|(shard, _)| shard.0.into()), ..entry }
}

/// Adds an entry. A primary's exit and the failover after it become one entry, in whichever order they are seen.
fn add_or_merge(history: &mut Vec<HistoryEntry>, new: HistoryEntry) {
    let Some(known) = history.iter_mut().find(|known| is_same_exit(known, &new)) else {
        return history.insert(0, new);
    };
    if new.kind == HistoryKind::Failover {
        (known.successor, known.downtime_ms) = (new.successor, new.downtime_ms);
    } else if known.kind == HistoryKind::Failover || (known.stack_trace.is_empty() && new.reason == "Crashed")
    {
        (known.kind, known.reason, known.message) = (new.kind, new.reason, new.message);
        known.stack_trace = new.stack_trace;
    }
}

/// Whether both entries are about the same exit. A firewall also refuses connections, and its Pod may crash much later.
fn is_same_exit(known: &HistoryEntry, new: &HistoryEntry) -> bool {
    let outage_end = moment_of(&known.time).plus_ms(known.downtime_ms.unwrap_or(0));
    known.pod_uid == new.pod_uid
        && is_about_exit(known)
        && is_about_exit(new)
        && (known.kind == HistoryKind::Exit || moment_of(&new.time) < outage_end + MAX_REPORT_DELAY)
}

/// Whether the entry is an exit, or a failover that looks like one.
fn is_about_exit(entry: &HistoryEntry) -> bool {
    entry.kind == HistoryKind::Exit
        || (entry.kind == HistoryKind::Failover && entry.reason == format!("{:?}", OutageCause::NodeRefuses))
}

/// Sorts the entries and drops the oldest. Each kind has its own limit, so that a rolling update erases no crash.
fn within_limits(mut history: Vec<HistoryEntry>) -> Vec<HistoryEntry> {
    // Exits that did not fit are added again by every pass, so the order must not depend on when they were added.
    history.sort_by_cached_key(|entry| (Reverse(entry.time.0), Reverse(entry.kind), entry.pod_uid.clone()));
    let mut counts: BTreeMap<HistoryKind, usize> = BTreeMap::new();
    history.retain(|entry| {
        let count = counts.entry(entry.kind).or_default();
        *count += 1;
        *count <= if matches!(entry.kind, HistoryKind::Exit | HistoryKind::Failover) { 10 } else { 5 }
    });
    for entry in history.iter_mut().filter(|entry| !entry.stack_trace.is_empty()).skip(MAX_STACK_TRACES) {
        entry.stack_trace.clear();
    }
    for entry in &mut history {
        entry.message.truncate(entry.message.floor_char_boundary(MAX_MESSAGE_BYTES));
    }
    history
}
