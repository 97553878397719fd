//! Measures replication lag, by comparing each follower's offset with its primary's offsets over time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::member::{Member, is_connected_to, primary_of};
use crate::model::backoff::Backoff;
use crate::model::follower::{Connection, Follower, Reading, Standing};
use crate::model::full_sync::SyncAttempts;
use crate::model::incidents::Incidents;
use crate::model::lag::{LagHistory, LostInFailover, ShardLag};
use crate::model::offset_log::{OffsetLog, OffsetSample};
use crate::model::transfer::JournalContact;
use crate::model::transfer::journal::JournalReport;
use crate::model::{LeadershipState, NodeId, NodeReport, Peer, PodUid, Shard, Snapshot};

/// How long a replica may fail to gain on its primary. Moving it costs a full sync.
const REPLICA_TRIAL: Duration = Duration::from_secs(30);
/// How long the journal Pod may fail to gain on a primary. Moving it is cheap, and `WAITAOF` waits.
const JOURNAL_TRIAL: Duration = Duration::from_secs(15);
/// The greatest age of a responsive journal Pod's report: it is fetched once a second.
const JOURNAL_REPORT_AGE: Duration = Duration::from_secs(3);
/// The wait before the next move when a replica gets stuck again: 2 minutes after the second time, up to about 4 hours.
const MOVE_BACKOFF: Backoff =
    Backoff { threshold: 1, initial: Duration::from_mins(1), max: Duration::from_mins(256) };
/// The same wait for the journal Pod: 30 seconds after the second time, and then up to 16 minutes.
const JOURNAL_MOVE_BACKOFF: Backoff =
    Backoff { threshold: 1, initial: Duration::from_secs(15), max: Duration::from_mins(16) };
/// A failover has lost writes if the successor lagged by this many milliseconds. Offsets are sampled every second, so
/// an unreported loss is at most a second more.
const REPORTED_LOSS_MS: i64 = 500;

/// Returns the history after this snapshot.
pub(super) fn measure_lag(
    before: &LagHistory,
    s: &Snapshot,
    shards: &BTreeMap<Shard, Vec<Member<'_>>>,
) -> LagHistory {
    let active = s.kubernetes.transfers.active_journal();
    let journal_pod = active.and_then(|(_, pod)| Some((pod.uid.clone(), pod.worker.clone()?)));
    let mut after = LagHistory {
        shards: BTreeMap::new(),
        journal_pod,
        stuck_journals: before.stuck_journals,
        last_stuck_journal: before.last_stuck_journal.clone(),
    };
    for (shard, members) in shards {
        let mut earlier = before.shards.get(shard).cloned();
        if let Some(lag) = &mut earlier {
            lag.log_monitored_offsets(s);
            lag.replicas.retain(|uid, _| members.iter().any(|m| m.pod.uid == *uid));
            lag.journal = lag.journal.filter(|_| after.journal_pod == before.journal_pod);
            lag.lost = None;
        }
        let lag = match primary_of(members) {
            Some((primary, node)) => Some(measure_shard(earlier, s, members, &primary, node)),
            None => earlier.map(|lag| without_primary(lag, s, members)),
        };
        after.shards.extend(lag.map(|lag| (*shard, lag)));
    }
    // Each Pod counts once, because the backoff is for moves that have not helped.
    let uid = after.journal_pod.as_ref().map(|(uid, _)| uid.clone());
    if after.is_journal_stuck() && uid != after.last_stuck_journal {
        after.stuck_journals.record(s.now, JOURNAL_MOVE_BACKOFF);
        after.last_stuck_journal = uid;
    }
    after
}

/// Returns the record of a shard in which no slot owner responds. The verdicts stand, except on replicas that follow a
/// responsive member, which is then waiting for slots.
fn without_primary(mut lag: ShardLag, s: &Snapshot, members: &[Member<'_>]) -> ShardLag {
    lag.silent_since.get_or_insert(s.now);
    let responds = |id: &NodeId| members.iter().filter_map(Member::node).any(|node| node.id == *id);
    for member in members.iter().filter(|m| m.link().is_some_and(|(of, _)| responds(of))) {
        lag.replicas.remove(&member.pod.uid);
    }
    lag
}

fn measure_shard(
    earlier: Option<ShardLag>,
    s: &Snapshot,
    members: &[Member<'_>],
    primary: &Member<'_>,
    node: &NodeReport,
) -> ShardLag {
    let mut lag = match earlier {
        Some(lag) if lag.stream == node.write_history.end.id && lag.primary.0 == primary.pod.uid => lag,
        earlier => start_stream(earlier, s, primary, node),
    };
    lag.silent_since = None;
    let (offset, changes) = (node.write_history.end.offset, node.write_history.changes);
    lag.log.record(OffsetSample { at: s.now, offset, changes });
    for member in members.iter().filter(|m| m.pod.uid != primary.pod.uid) {
        lag.read_replica(s, member, primary, node);
    }
    lag.read_journal(s, node);
    let followers = lag.replicas.values().chain(&lag.journal).map(|follower| follower.offset);
    lag.log.forget_before(followers.chain(lag.confirmed).min().unwrap_or(offset));
    lag
}

/// Returns the record for a new primary or a new replication stream. Whatever was behind stays so until it has caught
/// up, but is no longer stuck, because its path has changed. A new primary also ends the backoff.
fn start_stream(
    earlier: Option<ShardLag>,
    s: &Snapshot,
    primary: &Member<'_>,
    node: &NodeReport,
) -> ShardLag {
    let same_primary = earlier.as_ref().filter(|lag| lag.primary.0 == primary.pod.uid);
    let mut lag = ShardLag {
        primary: (primary.pod.uid.clone(), primary.pod.name.clone()),
        stream: node.write_history.end.id.clone(),
        silent_since: None,
        log: OffsetLog::default(),
        replicas: BTreeMap::new(),
        stuck_replicas: same_primary.map_or_else(Incidents::default, |lag| lag.stuck_replicas),
        journal: None,
        confirmed: None,
        lost: None,
    };
    if let Some((earlier, branch)) = earlier.zip(node.write_history.branch.as_ref())
        && earlier.stream == branch.id
    {
        let at = earlier.silent_since.unwrap_or(s.now);
        let missing = earlier.log.lag(branch.offset, at);
        let (uid, pod) = earlier.primary;
        // A former primary that responds is compared with its successor directly.
        let is_gone = s.valkey.nodes.get(&uid).is_none_or(|observed| observed.reported().is_none());
        lag.lost =
            (is_gone && missing.ms >= REPORTED_LOSS_MS).then_some(LostInFailover { pod, at, lag: missing });
        (lag.log, lag.confirmed) = (earlier.log, earlier.confirmed);
        lag.log.end_at(branch.offset);
    }
    lag.log_monitored_offsets(s);
    lag
}

impl ShardLag {
    fn log_monitored_offsets(&mut self, s: &Snapshot) {
        for sample in s.monitors.offsets.get(&self.primary.0).into_iter().flatten() {
            self.log.record(*sample);
        }
    }

    fn read_replica(&mut self, s: &Snapshot, member: &Member<'_>, primary: &Member<'_>, owner: &NodeReport) {
        let Some(node) = member.node() else { return };
        if member.is_stale() || !node.replication_enabled || !node.slots().is_empty() {
            self.replicas.remove(&member.pod.uid);
            return;
        }
        let link = member.link().filter(|(of, _)| **of == owner.id).map(|(_, link)| link);
        let offset = link.map_or(0, |link| link.offset);
        let connection = match link {
            _ if !is_connected_to(member, owner) => Connection::Down,
            Some(link) if link.is_stalled() => Connection::Stalled,
            _ => Connection::Up,
        };
        let earlier = self.replicas.get(&member.pod.uid).copied();
        let reading = Reading {
            at: s.now,
            connection,
            offset,
            lag: self.log.lag(offset, s.now),
            may_lag_more: !self.log.covers(offset),
            is_excused: is_excused(s, member, &primary.pod.uid, owner, earlier.as_ref()),
            forks: owner.syncs.forks,
        };
        // The readiness gate is the verdict of earlier passes, also of those before an operator restart.
        let presumed = if member.is_in_service() { Standing::InSync } else { Standing::Joining };
        let before = earlier.unwrap_or_else(|| Follower::new(presumed, &reading));
        let after = before.after(&reading, REPLICA_TRIAL);
        // A relocation that leads to a bad path has its own backoff, and must not delay the way back.
        let is_relocated = member.pod.placement.replaces.is_some();
        if after.standing == Standing::Stuck && before.standing != Standing::Stuck && !is_relocated {
            self.stuck_replicas.record(s.now, MOVE_BACKOFF);
        }
        self.replicas.insert(member.pod.uid.clone(), after);
    }

    fn read_journal(&mut self, s: &Snapshot, primary: &NodeReport) {
        let Some(report) = current_journal_report(s) else {
            self.confirmed = self.confirmed.filter(|_| s.desired.has_journal());
            if s.kubernetes.transfers.contact.as_ref().is_some_and(JournalContact::has_never_responded) {
                self.read_silent_journal(s, primary);
            }
            return;
        };
        let is_followed = report.followed.contains(&primary.id);
        let progress = report.progress.get(&primary.id);
        self.confirmed = progress.map(|progress| progress.confirmed).or(self.confirmed);
        let offset = progress.map(|progress| progress.received).or(self.confirmed).unwrap_or(0);
        let is_busy = s.kubernetes.transfers.is_backing_up() || primary.syncs.is_forked || progress.is_none();
        let reading = Reading {
            at: s.now,
            connection: if is_followed { Connection::Up } else { Connection::Down },
            offset,
            lag: self.log.lag(offset, s.now - JOURNAL_REPORT_AGE),
            may_lag_more: false,
            is_excused: report.problem.is_some() || !primary.admits_journal() || (is_followed && is_busy),
            forks: primary.syncs.forks,
        };
        self.judge_journal(&reading);
    }

    /// Judges a journal Pod that the operator cannot reach by whether it has connected to the primary.
    fn read_silent_journal(&mut self, s: &Snapshot, primary: &NodeReport) {
        if primary.syncs.readers > 0 {
            self.journal = None;
            return;
        }
        self.judge_journal(&Reading {
            at: s.now,
            connection: Connection::Down,
            offset: 0,
            lag: self.log.lag(0, s.now),
            may_lag_more: true,
            is_excused: !primary.admits_journal(),
            forks: primary.syncs.forks,
        });
    }

    fn judge_journal(&mut self, reading: &Reading) {
        let before = self.journal.unwrap_or_else(|| Follower::new(Standing::Joining, reading));
        self.journal = Some(before.after(reading, JOURNAL_TRIAL));
    }
}

/// Returns the journal Pod's report if the last request for it succeeded.
fn current_journal_report(s: &Snapshot) -> Option<&JournalReport> {
    s.kubernetes.transfers.contact.as_ref().filter(|contact| contact.silent_ms == 0)?.report.as_ref()
}

/// Whether a replica would be no better off on another worker: it is waiting for something that ends by itself, or
/// its trouble has another known cause.
fn is_excused(
    s: &Snapshot,
    member: &Member<'_>,
    primary_pod: &PodUid,
    primary: &NodeReport,
    earlier: Option<&Follower>,
) -> bool {
    let Some(node) = member.node() else { return true };
    let has_path = primary.peers.get(&node.id).is_some_and(Peer::is_reached);
    // A restore ends only once the replicas are in sync, so it does not excuse a broken path.
    let is_loading_data = !s.recorded.formation_complete || (s.recorded.restore.is_some() && has_path);
    let has_failed_fork = s.monitors.guards.get(primary_pod).is_some_and(|guard| guard.failure.is_some());
    if is_loading_data || has_failed_fork || node.version.line() < primary.version.line() {
        return true;
    }
    let Some((_, link)) = member.link().filter(|(of, _)| **of == primary.id) else {
        // It has yet to be attached, which only the network prevents for long. A standby cannot tell whether the
        // leader has tried.
        return node.keys > 0 || s.desired.paused || s.leadership == LeadershipState::Standby || has_path;
    };
    let attempts = s.history.copies.attempts.get(&primary.id);
    let keeps_failing_syncs = attempts.is_some_and(SyncAttempts::keep_failing)
        && earlier.is_some_and(|earlier| primary.syncs.forks > earlier.forks_before + 1);
    let is_syncing = link.syncing || node.loading || primary.syncs.receivers.contains(&member.pod.ip);
    let is_busy = primary.syncs.is_forked || node.syncs.is_forked || primary.is_moving_slots();
    (is_syncing || (is_busy && link.up)) && !keeps_failing_syncs
}
