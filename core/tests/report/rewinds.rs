//! Tests rewinds (in-place point-in-time restores) and recovery windows over several reconciliation passes.

use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::api::rewind_status::RewindState;
use valkey_cluster_core::model::transfer::journal::{Downtime, JournalReport, Span};
use valkey_cluster_core::model::transfer::{
    BackedUp, BackupEntry, HeldBackup, HoldReason, LineageCause, RewindRequest, TransferPhase,
    TransferProgress, TransferResult, TransferState,
};
use valkey_cluster_core::model::{Moment, RecordedState};

use super::passes::SimulatedCluster;

const TARGET_TIME: Moment = Moment(900_000);
const NO_STEPS: [&str; 0] = [];

/// Returns a cluster whose journal covers [`TARGET_TIME`].
fn cluster_with_journal() -> SimulatedCluster {
    let mut c = SimulatedCluster::new(&["cluster 2x1 healthy", "backup continuous", "user app ~* +@all"]);
    c.snapshot.recorded.image = Some(c.snapshot.desired.template.image.clone());
    c.after(&[]);
    c.after(&["journal works"]);
    journal(&mut c).windows = vec![span(800, 1000)];
    c.after(&["transfer backup succeeded"]);
    c
}

fn span(from_s: i64, until_s: i64) -> Span {
    Span { from: Moment(from_s * 1000), until: Moment(until_s * 1000) }
}

/// Returns the journal Pod's latest report, so that a test can modify it.
fn journal(c: &mut SimulatedCluster) -> &mut JournalReport {
    c.snapshot.kubernetes.transfers.contact.as_mut().unwrap().report.as_mut().unwrap()
}

/// Requests a rewind to `to`, and returns the resulting transfer steps. Each request needs a new `number`.
fn request(c: &mut SimulatedCluster, number: i64, to: Moment) -> Vec<String> {
    let request = RewindRequest { uid: c.snapshot.desired.key.uid.clone(), number, to };
    c.snapshot.requests.rewind = Some(request.to_string());
    c.after(&[])
}

/// Returns a cluster in which the check for rewind request 2 has finished with `result`.
fn after_rewind_check(result: Result<(), String>) -> SimulatedCluster {
    let mut c = cluster_with_journal();
    assert_eq!(request(&mut c, 2, TARGET_TIME), ["check the rewind"]);
    assert_ne!(c.nodes_open_to("default"), "");
    c.snapshot.kubernetes.transfers.backup.as_mut().unwrap().state =
        TransferState::Ended(TransferResult::RewindChecked(result));
    assert_eq!(c.after(&[]), ["stop backup"]);
    c
}

/// Returns a cluster whose rewind has passed its check and started loading the data.
fn loading() -> SimulatedCluster {
    let mut c = after_rewind_check(Ok(()));
    // Loading only starts once the journal has stored the final writes, up to the offsets recorded in the status.
    let offsets = c.status.rewind.clone().unwrap().offsets;
    journal(&mut c).restorable =
        offsets.into_iter().map(|(id, offset)| (id, offset.unsigned_abs())).collect();
    assert_eq!(c.after(&[]), ["stop journal-a", "start restore of 0-16383"]);
    c
}

fn phase(c: &SimulatedCluster) -> RewindState {
    c.status.rewind.as_ref().unwrap().phase
}

#[test]
fn reopens_if_final_writes_are_not_stored() {
    let mut c = after_rewind_check(Ok(()));
    assert_eq!(c.after(&["backup request=a"]), NO_STEPS);
    assert_eq!((phase(&c), c.nodes_open_to("default").as_str()), (RewindState::Closing, ""));
    c.wait(120);
    assert_eq!(c.after(&[]), ["start backup of 0-16383"]);
    assert_eq!(
        (phase(&c), c.nodes_open_to("default").as_str()),
        (RewindState::Refused, "n0-0 n0-1 n1-0 n1-1")
    );
}

#[test]
fn never_opens_half_loaded() {
    let mut c = loading();
    c.snapshot.requests.rewind = None;
    c.wait(3600);
    c.after(&["backup off"]);
    assert_eq!((phase(&c), c.nodes_open_to("default").as_str()), (RewindState::Loading, ""));
    assert!(c.condition("Degraded").contains("cannot finish without spec.backup"));
}

#[test]
fn new_request_replaces_failing_load() {
    let mut c = loading();
    let undo_to = c.status.rewind.clone().unwrap().undo_to;
    c.after(&["transfer restore failed"]);
    assert_eq!(request(&mut c, 3, TARGET_TIME.plus_ms(1)), ["start restore of 0-16383"]);
    c.after(&["transfer restore succeeded"]);
    assert_eq!((phase(&c), c.status.rewind.unwrap().undo_to), (RewindState::Done, undo_to));
}

#[test]
fn new_request_waits_for_healthy_load() {
    let mut c = loading();
    assert_eq!(request(&mut c, 3, TARGET_TIME.plus_ms(1)), NO_STEPS);
    c.after(&["transfer restore succeeded"]);
    assert_eq!(phase(&c), RewindState::Checking);
}

#[test]
fn rejects_request_predating_upgrade() {
    let mut c = cluster_with_journal();
    c.snapshot.recorded.image = None;
    assert_eq!(request(&mut c, 1, TARGET_TIME), NO_STEPS);
    assert_eq!(phase(&c), RewindState::Refused);
}

#[test]
fn survives_long_check_but_not_frozen_operator() {
    let mut c = cluster_with_journal();
    request(&mut c, 1, TARGET_TIME);
    for _ in 0..10 {
        c.wait(100);
        c.pass();
    }
    assert_eq!(phase(&c), RewindState::Checking);
    c.wait(3600);
    c.pass();
    assert_eq!(phase(&c), RewindState::Refused);
}

#[test]
fn stays_closing_while_paused() {
    let mut c = after_rewind_check(Ok(()));
    c.after(&["spec paused=true"]);
    c.wait(3600);
    c.pass();
    assert_eq!(phase(&c), RewindState::Closing);
    c.after(&["spec paused=false"]);
    assert_eq!(phase(&c), RewindState::Refused);
}

#[test]
fn reopens_user_with_deleted_secret() {
    let mut c = loading();
    c.snapshot.secrets.user_passwords.clear();
    c.after(&["transfer restore succeeded"]);
    assert_eq!(c.nodes_open_to("app"), "n0-0 n0-1 n1-0 n1-1");
}

#[test]
fn ignores_used_numbers_and_other_uids() {
    let mut c = after_rewind_check(Err("it would not fit".to_owned()));
    assert!(c.condition("RestoreIgnored").contains("changed no data: it would not fit"));
    let uid = c.snapshot.desired.key.uid.clone();
    for (annotation, why) in [
        (format!("{uid} 1 1970-01-01T00:15:00Z"), "already been used"),
        (format!("{uid} 2 1970-01-01T00:15:01Z"), "already been used"),
        ("other 3 1970-01-01T00:15:00Z".to_owned(), "another cluster"),
        (format!("{uid} 3 1970-01-01T00:15:00"), "RFC 3339"),
        (format!("{uid} -3 1970-01-01T00:15:00Z"), "positive integer"),
        ("true".to_owned(), "UID NUMBER TIME"),
    ] {
        c.snapshot.requests.rewind = Some(annotation);
        assert_eq!(c.after(&[]), NO_STEPS);
        assert!(c.condition("RestoreIgnored").contains(why), "{}", c.condition("RestoreIgnored"));
    }
}

#[test]
fn erased_status_does_not_repeat_rewind() {
    let mut c = loading();
    c.after(&["transfer restore succeeded"]);
    c.status = ValkeyClusterStatus::default();
    c.snapshot.recorded = RecordedState::default();
    c.after(&[]);
    assert_eq!(phase(&c), RewindState::Refused);
}

#[test]
fn stale_record_never_supersedes_newer() {
    let mut c = after_rewind_check(Ok(()));
    let closing = c.status.rewind.clone().unwrap();
    c.wait(120);
    c.pass();
    let (refused, loading) = (c.status.rewind.unwrap(), loading().status.rewind.unwrap());
    assert!(loading.supersedes(Some(&closing)) && !closing.supersedes(Some(&loading)));
    assert!(
        loading.supersedes(Some(&refused)) && refused.supersedes(Some(&loading)),
        "either record should be accepted, so that the first write wins"
    );
}

#[test]
fn windows_reflect_storage_contents() {
    let reported_windows = |c: &mut SimulatedCluster| -> Vec<Span> {
        c.pass();
        let windows = c.status.backup.as_ref().unwrap().continuous.as_ref().unwrap().windows();
        windows.into_iter().map(|(from, until)| span(from.0.as_second(), until.0.as_second())).collect()
    };
    let mut c = cluster_with_journal();
    journal(&mut c).earlier_windows = vec![span(100, 200)];
    assert_eq!(reported_windows(&mut c), [span(100, 200), span(800, 1000)]);
    c.change(&["journal refused"]);
    assert_eq!(
        reported_windows(&mut c),
        [span(100, 200), span(800, 1000)],
        "revoked credentials should not remove any window"
    );
    c.change(&["journal gap"]);
    assert_eq!(reported_windows(&mut c), [], "no window should remain without a base backup");
}

/// Runs a requested backup that ends with this result.
fn finish_backup(c: &mut SimulatedCluster, result: BackedUp) {
    assert_eq!(c.after(&["backup request=a"]), ["start backup of 0-16383"]);
    c.snapshot.kubernetes.transfers.backup.as_mut().unwrap().state =
        TransferState::Ended(TransferResult::BackedUp(result));
    c.after(&[]);
}

#[test]
fn windows_never_start_before_oldest_backup() {
    let mut c = cluster_with_journal();
    finish_backup(&mut c, BackedUp { oldest_finished_at: Some(Moment(900_000)), ..BackedUp::default() });
    let journal = c.status.backup.unwrap().continuous.unwrap();
    assert_eq!(journal.first_restorable_time.unwrap().0.as_second(), 900);
}

#[test]
fn backup_held_for_undo_is_not_offered_for_restore() {
    let mut c = cluster_with_journal();
    let backup = BackupEntry { name: "old".to_owned(), keys: 1, ..BackupEntry::default() };
    let held = vec![HeldBackup { backup, reason: HoldReason::Before(LineageCause::Rewound) }];
    finish_backup(&mut c, BackedUp { held, ..BackedUp::default() });
    let notice = c.condition("BackupHeld");
    assert!(
        notice.contains("with 1 key is") && notice.contains("; run kubectl valkey backup release"),
        "{notice}"
    );
}

#[test]
fn reports_storage_outage_during_load() {
    let mut c = loading();
    let problem = Some("the storage has been failing".to_owned());
    let progress = TransferProgress { phase: TransferPhase::Copying, problem, ..TransferProgress::default() };
    c.snapshot.kubernetes.transfers.restore.as_mut().unwrap().state = TransferState::Running(progress);
    c.after(&[]);
    assert!(c.status.message.contains("the storage has been failing"), "{}", c.status.message);
}

#[test]
fn downtimes_are_written_for_each_new_backup() {
    let mut c = cluster_with_journal();
    let mut reported = |from, max_ms| {
        journal(&mut c).downtimes = vec![Downtime { from: Moment(from), min_ms: 9000, max_ms }];
        c.pass();
        c.status.backup.as_ref().unwrap().continuous.as_ref().unwrap().rewind_downtimes[0].max_seconds
    };
    assert_eq!([reported(800_000, 9000), reported(800_000, 10_000), reported(900_000, 11_000)], [9, 9, 11]);
}

#[test]
fn shows_subsecond_window() {
    let mut c = cluster_with_journal();
    journal(&mut c).windows = vec![Span { from: Moment(800_100), until: Moment(800_400) }];
    c.pass();
    let journal = c.status.backup.unwrap().continuous.unwrap();
    assert_eq!(journal.windows(), []);
    assert_eq!(journal.only_restorable_time, Some(Moment(800_400).rfc_3339()));
}
