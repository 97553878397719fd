//! Keeps the record of unreliable workers, which every decision about primaries and new Pods reads.
//!
//! Only evidence about a worker or its network counts. A process that crashes, hangs or runs a slow command says
//! nothing about its worker, whose kernel still acknowledges packets.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::model::backoff::Backoff;
use crate::model::follower::Standing;
use crate::model::history::ObservationHistory;
use crate::model::lag::LagHistory;
use crate::model::transfer::JournalContact;
use crate::model::{Moment, Phase, Pod, Snapshot, WorkerName};

/// How long a worker counts as unreliable: 2 minutes at first, and up to 32.
const PROBATION: Backoff =
    Backoff { threshold: 1, initial: Duration::from_mins(2), max: Duration::from_mins(32) };

/// A journal Pod that exits after it has failed to read a primary for this long counts against its worker.
/// It exits after 8 s if it reaches no node at all.
const JOURNAL_UNREAD: Duration = Duration::from_secs(4);

/// How soon a connected operator has reached the API server after it loses a primary, in milliseconds. It then reads
/// the Lease every 250 ms.
const API_REPLY_MS: i64 = 500;

/// Updates the record. `history.lag` and `history.lost_primaries` must be up to date.
pub(super) fn record_unreliable_workers(history: &mut ObservationHistory, s: &Snapshot) {
    let not_ready = s.kubernetes.workers.values().filter(|worker| worker.unreachable_since.is_some());
    let is_stuck = |pod: &&Pod| {
        history.lag.replica(pod.shard, &pod.uid).is_some_and(|replica| replica.standing == Standing::Stuck)
    };
    let stuck: Vec<&Pod> =
        s.kubernetes.pods.values().filter(|pod| !pod.terminating).filter(is_stuck).collect();
    let mut failing = cut_off_workers(history, s);
    failing.extend(not_ready.map(|worker| &worker.name));
    failing.extend(stuck.iter().filter_map(|pod| pod.worker.as_ref()));
    failing.extend(failing_journal_worker(&history.lag, s));
    let failing: BTreeSet<WorkerName> = failing.into_iter().cloned().collect();
    for worker in &failing {
        history.unreliable_workers.entry(worker.clone()).or_default();
    }
    for (worker, incidents) in &mut history.unreliable_workers {
        incidents.observe(failing.contains(worker), s.now, PROBATION);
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
/// operator's side if it has lost the API server and most workers. If it has lost half of them, both sides count.
fn cut_off_workers<'s>(history: &ObservationHistory, s: &'s Snapshot) -> BTreeSet<&'s WorkerName> {
    let serving =
        || s.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running && pod.gate.is_some());
    let workers_where = |matches: &dyn Fn(&Pod) -> bool| -> BTreeSet<&WorkerName> {
        serving().filter(|pod| matches(pod)).filter_map(|pod| pod.worker.as_ref()).collect()
    };
    let lost = s.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running && !pod.terminating);
    let unacknowledged: BTreeSet<&WorkerName> = lost
        .filter(|pod| s.monitors.unacknowledged.contains(&pod.uid))
        .filter_map(|pod| pod.worker.as_ref())
        .collect();
    if unacknowledged.is_empty() {
        return unacknowledged;
    }
    let reached =
        workers_where(&|pod| s.valkey.nodes.get(&pod.uid).is_some_and(|node| node.reported().is_some()));
    let silent_count = workers_where(&|_| true).len() - reached.len();
    let has_reached_api = history.unreachable_since.values().all(|since| s.has_reached_api_since(*since));
    let has_lost_api =
        |since: &Moment| s.now.since(*since) >= API_REPLY_MS && !s.has_reached_api_since(*since);
    match silent_count.cmp(&reached.len()) {
        // Several workers have failed at once. But if the API server only replied late, the operator's own worker may
        // have just returned.
        Ordering::Greater if has_reached_api => {
            let is_new = history.unreachable_since.values().any(|since| s.now.since(*since) <= API_REPLY_MS);
            let is_known =
                |worker| history.unreliable_workers.get(worker).is_some_and(|record| record.is_ongoing);
            unacknowledged.into_iter().filter(|worker| is_new || is_known(*worker)).collect()
        }
        Ordering::Greater => reached,
        Ordering::Equal if history.lost_primaries.values().any(has_lost_api) => &reached | &unacknowledged,
        Ordering::Equal | Ordering::Less => unacknowledged,
    }
}

/// Returns the worker of a journal Pod that has stopped responding, is stuck, or has exited without reading.
fn failing_journal_worker<'a>(lag: &'a LagHistory, s: &'a Snapshot) -> Option<&'a WorkerName> {
    let earlier = &s.history.lag;
    if earlier.journal_pod != lag.journal_pod {
        let mut progress = earlier.shards.values().filter_map(|shard| shard.journal);
        let was_unread = progress.any(|journal| journal.unexcused() >= JOURNAL_UNREAD);
        return earlier.journal_pod.as_ref().filter(|_| was_unread).map(|(_, worker)| worker);
    }
    let is_silent =
        s.kubernetes.transfers.contact.as_ref().is_some_and(JournalContact::has_stopped_responding);
    lag.journal_pod.as_ref().filter(|_| is_silent || lag.is_journal_stuck()).map(|(_, worker)| worker)
}
