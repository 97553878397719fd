//! Keeps the record of unreliable workers, which every decision about primaries and new Pods reads.
//!
//! Only evidence about a worker or its network counts. A process that crashes, hangs or runs a slow command says
//! nothing about its worker, whose kernel still acknowledges packets.

use std::collections::BTreeSet;

use crate::model::follower::Standing;
use crate::model::history::ObservationHistory;
use crate::model::incidents::Probation;
use crate::model::lag::LagHistory;
use crate::model::transfer::JournalContact;
use crate::model::{Phase, Pod, Snapshot, WorkerName};

/// How long a worker counts as unreliable: 2 minutes at first, and up to 32.
const PROBATION: Probation = Probation { initial_ms: 120_000, max_ms: 32 * 60_000 };

/// A journal Pod that exits after it has failed to read a primary for this many milliseconds counts against its
/// worker. It exits after 8 s if it reaches no node at all.
const JOURNAL_UNREAD_MS: i64 = 4_000;

/// Updates the record. `history.lag` must be up to date.
pub(super) fn record_unreliable_workers(history: &mut ObservationHistory, s: &Snapshot) {
    let not_ready = s.kubernetes.workers.values().filter(|worker| worker.unreachable_since.is_some());
    let is_stuck = |pod: &&Pod| {
        history.lag.replica(pod.shard, &pod.uid).is_some_and(|replica| replica.standing == Standing::Stuck)
    };
    let stuck: Vec<&Pod> =
        s.kubernetes.pods.values().filter(|pod| !pod.terminating).filter(is_stuck).collect();
    let mut failing = cut_off_workers(s);
    failing.extend(not_ready.map(|worker| &worker.name));
    failing.extend(stuck.iter().filter_map(|pod| pod.worker.as_ref()));
    failing.extend(failing_journal_worker(&history.lag, s));
    for worker in failing.into_iter().cloned().collect::<Vec<_>>() {
        history.unreliable_workers.entry(worker).or_default().record(s.now, PROBATION);
    }
    history.unreliable_workers.retain(|_, incidents| !incidents.is_forgotten(s.now));
    // A relocation that led to a bad path has failed.
    for pod in stuck.iter().filter(|pod| pod.placement.replaces.is_some()) {
        if let Some(worker) = &pod.worker {
            history.record_failed_move(worker, pod.created);
        }
    }
}

/// Returns the workers on the smaller side of a partition that the operator's own connections show. That is the
/// operator's side if it has lost most workers.
fn cut_off_workers(s: &Snapshot) -> BTreeSet<&WorkerName> {
    let serving =
        || s.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running && pod.gate.is_some());
    let workers_where = |matches: &dyn Fn(&Pod) -> bool| -> BTreeSet<&WorkerName> {
        serving().filter(|pod| matches(pod)).filter_map(|pod| pod.worker.as_ref()).collect()
    };
    let unacknowledged =
        workers_where(&|pod| !pod.terminating && s.monitors.unacknowledged.contains(&pod.uid));
    if unacknowledged.is_empty() {
        return unacknowledged;
    }
    let reached =
        workers_where(&|pod| s.valkey.nodes.get(&pod.uid).is_some_and(|node| node.reported().is_some()));
    let silent_count = workers_where(&|_| true).len() - reached.len();
    if silent_count > reached.len() { reached } else { unacknowledged }
}

/// Returns the worker of a journal Pod that has stopped responding, is stuck, or has exited without reading.
fn failing_journal_worker<'a>(lag: &'a LagHistory, s: &'a Snapshot) -> Option<&'a WorkerName> {
    let earlier = &s.history.lag;
    if earlier.journal_pod != lag.journal_pod {
        let mut progress = earlier.shards.values().filter_map(|shard| shard.journal);
        let was_unread = progress.any(|journal| journal.unexcused_ms() >= JOURNAL_UNREAD_MS);
        return earlier.journal_pod.as_ref().filter(|_| was_unread).map(|(_, worker)| worker);
    }
    let is_silent =
        s.kubernetes.transfers.contact.as_ref().is_some_and(JournalContact::has_stopped_responding);
    let is_stuck = lag.shards_with_journal(Standing::Stuck).next().is_some();
    lag.journal_pod.as_ref().filter(|_| is_silent || is_stuck).map(|(_, worker)| worker)
}
