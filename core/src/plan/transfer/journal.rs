//! Keeps one journal Pod running, which records the replication streams for continuous backup.
//!
//! The journal Pod alternates between two names (`JournalTurn`), so that an old and a new Pod can overlap. No
//! matter who deleted the old Pod, it keeps recording while it terminates. The new Pod starts under the other
//! name, and the old one exits once it sees in the backup storage that the new one is recording.

use crate::model::backoff::doubled_delay;
use crate::model::transfer::{
    JournalContact, JournalTurn, LastRun, TransferKind, TransferPod, TransferResult, Work,
};
use crate::model::{ApiStep, Moment, NodeReport, Plan, Proposal, Reason, Slots};
use crate::plan::analysis::in_sync::is_unaccounted_for;
use crate::plan::analysis::journal::{
    journal_fingerprint, journal_settings, storage_and_keys_fingerprint, too_old_version,
};
use crate::plan::analysis::transfers::{has_different_settings, is_result_recorded};
use crate::plan::steps::transfers::{start_step, stop_step};
use crate::view::ClusterView;

/// The backoff after the second consecutive failure, in milliseconds. It doubles with each further
/// failure.
const INITIAL_BACKOFF_MS: i64 = 5_000;
/// The maximum backoff, in milliseconds.
const MAX_BACKOFF_MS: i64 = 60_000;

pub(crate) fn ensure_journal(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    for kind in JournalTurn::ALL.map(TransferKind::Journal) {
        let Some(pod) = s.kubernetes.transfers.of(kind) else { continue };
        if let Some(note) = why_stop_at_once(v, pod) {
            let step = ApiStep::StopTransfer { kind, uid: pod.uid.clone(), at_once: true };
            plan.steps.push(Proposal::new(step, Reason::Transfer, note));
        } else {
            plan.steps.extend(stop_step(v, kind, s.recorded.journal.run.as_ref(), why_obsolete(v, pod)));
        }
    }
    plan.steps.extend(start_journal(v));
    plan
}

/// Returns why the Pod must go without a grace period, if it must.
fn why_stop_at_once(v: &ClusterView<'_>, pod: &TransferPod) -> Option<&'static str> {
    if may_confirm_with_old_keys(v, pod) {
        Some("its encryption keys have changed")
    } else if delays_next_pod(v, pod) {
        Some("its successor is stuck, and the next Pod needs its name")
    } else {
        None
    }
}

/// Whether the Pod is still terminating, as after a change of storage, while its successor has to move.
fn delays_next_pod(v: &ClusterView<'_>, pod: &TransferPod) -> bool {
    let successor = v.snapshot.kubernetes.transfers.active_journal();
    pod.terminating && successor.is_some() && should_move(v)
}

/// Whether the Pod may still confirm writes that it encrypts with outdated keys, and so must be deleted without a grace
/// period. Normally, the operator updates each primary's confirmation policy, which stops the old Pod from confirming
/// writes. A primary that it cannot reach, for example at `maxclients`, keeps the old setting.
fn may_confirm_with_old_keys(v: &ClusterView<'_>, pod: &TransferPod) -> bool {
    let s = v.snapshot;
    let Some((task, settings)) = pod.task.as_ref().zip(journal_settings(s)) else { return false };
    task.work.storage() == Some(&settings.storage)
        && s.recorded.in_sync.values().any(|set| is_unaccounted_for(v, set, &set.primary))
        && task.journal.as_ref().is_some_and(|link| link.storage != storage_and_keys_fingerprint(s, settings))
}

/// Returns why the journal Pod should be deleted, if it should.
fn why_obsolete(v: &ClusterView<'_>, pod: &TransferPod) -> Option<&'static str> {
    let s = v.snapshot;
    let Some(settings) = journal_settings(s) else { return Some("spec.backup.continuous is off") };
    match pod.result() {
        // Keep the Pod until its failure is recorded in the status.
        Some(TransferResult::Failed(_)) => None,
        Some(_) => Some("another Pod has taken over"),
        None if s.is_loading_rewind() => Some("the cluster is being rewound"),
        // Without the Secret, the settings fingerprint cannot be computed.
        None if s.secrets.system_users.is_none() => None,
        None if has_different_settings(pod, &journal_fingerprint(s, settings)) => {
            Some("its settings have changed")
        }
        None if has_stopped_responding(v) => Some("it has stopped responding"),
        None if should_move(v) => Some("it cannot keep up with a primary from its worker"),
        None => None,
    }
}

/// Whether the journal Pod has stopped responding. A Pod that has never responded does not count,
/// because it may only be unreachable from the operator. It is stuck if it does not connect to a primary either.
fn has_stopped_responding(v: &ClusterView<'_>) -> bool {
    let contact = v.snapshot.kubernetes.transfers.contact.as_ref();
    contact.is_some_and(JournalContact::has_stopped_responding)
}

/// Whether the Pod is stuck on a responsive primary, and no earlier move has recently failed to help. The next Pod
/// avoids its worker, and gets fresh seed addresses.
fn should_move(v: &ClusterView<'_>) -> bool {
    // The history has the verdict once the worker is recorded as unreliable.
    v.lag.is_journal_stuck()
        && v.snapshot.history.lag.is_journal_stuck()
        && !v.lag.stuck_journals.is_recurring(v.snapshot.now)
}

fn start_journal(v: &ClusterView<'_>) -> Option<Proposal> {
    let (s, pods) = (v.snapshot, &v.snapshot.kubernetes.transfers);
    let settings = journal_settings(s)?;
    let has_unrecorded_failure = pods.journals.iter().flatten().any(|pod| {
        matches!(pod.result(), Some(TransferResult::Failed(_)))
            && !pod.terminating
            && !is_result_recorded(pod, s.recorded.journal.run.as_ref())
    });
    let is_delayed =
        s.recorded.journal.run.as_ref().is_some_and(|run| s.now < retry_at(run, s.desired.generation));
    if pods.active_journal().is_some() || has_unrecorded_failure || is_delayed {
        return None;
    }
    if !s.recorded.formation_complete
        || s.is_loading_rewind()
        || too_old_version(v).is_some()
        || !v.responding().any(|(_, node)| node.admits_journal() && has_data_to_record(node))
    {
        return None;
    }
    let turn = JournalTurn::ALL.into_iter().find(|turn| pods.of(TransferKind::Journal(*turn)).is_none())?;
    let work =
        Work::Journal { storage: settings.storage.clone(), interval_ms: settings.journal_interval_ms?, turn };
    start_step(v, work, Slots::all(), journal_fingerprint(s, settings), "spec.backup.continuous is on")
}

/// Whether the node has slots or keys. A replica is enough, because the journal Pod then reports
/// whether that replica has all of its dead primary's confirmed writes.
fn has_data_to_record(node: &NodeReport) -> bool {
    !node.slots().is_empty() || node.keys > 0
}

/// Returns when to retry. The first failure is retried immediately, while the replication backlogs
/// still hold the writes.
fn retry_at(run: &LastRun, generation: i64) -> Moment {
    match run.failures.checked_sub(2).filter(|_| run.generation == generation) {
        Some(doublings) => run.ended.plus_ms(doubled_delay(INITIAL_BACKOFF_MS, doublings, MAX_BACKOFF_MS)),
        None => Moment(i64::MIN),
    }
}
