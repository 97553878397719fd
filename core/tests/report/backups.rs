//! Tests backups over several passes: when they are made, and what the status says.

use valkey_cluster_core::model::history::QuotaRefusals;

use super::passes::Passes;

const START: &str = "start backup of 0-16383";
const STOP: &str = "stop backup";
const NOTHING: [&str; 0] = [];
const SUCCEEDED: &str = "transfer backup succeeded";
const FAILED: &str = "transfer backup failed";

/// Returns a cluster whose first backup runs.
fn running() -> Passes {
    Passes::new(&["cluster 3x1 healthy", "backup"])
}

fn backed_up() -> Passes {
    let mut c = running();
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    c
}

#[test]
fn a_cluster_stays_ready_during_its_first_backup() {
    let mut c = running();
    assert_eq!(c.after(&["transfer backup copying"]), NOTHING);
    assert!(c.is_ready() && c.condition("BackupReady").starts_with("False NoBackupYet"), "{:?}", c.status);
    assert_eq!(c.status.operation.as_ref().unwrap().progress, "Copying 5/30 keys");
    assert_eq!(c.status.backup.as_ref().unwrap().running.as_deref(), Some("valkey-c-backup"));
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_eq!(c.condition("BackupReady"), "True BackupCompleted: Backup t1000000 has 30 keys in 900 bytes");
    assert_eq!((c.count_events("BackupCompleted"), c.is_ready(), &c.status.operation), (1, true, &None));
}

#[test]
fn each_value_of_the_annotation_gives_one_backup() {
    let mut c = backed_up();
    assert_eq!(c.after(&["backup request=a"]), [START]);
    assert_eq!(c.after(&["backup request=b"]), NOTHING, "one at a time");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, START], "the first may lack writes before the second request");
    assert_eq!(c.status.backup.as_ref().unwrap().request.as_deref(), Some("a"));
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    c.wait(1_000_000);
    assert_eq!(c.after(&[]), NOTHING);
}

#[test]
fn each_time_of_the_schedule_gives_one_backup_and_so_do_all_missed_ones() {
    let mut c = backed_up();
    assert_eq!(c.after(&["backup schedule=@hourly"]), NOTHING);
    c.wait(3599 - c.snapshot.now.0 / 1000);
    assert_eq!((c.pass().len(), c.pass().len()), (0, 1), "on the hour");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    c.wait(5 * 3600);
    assert_eq!(c.after(&[]), [START]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
}

#[test]
fn a_schedule_without_a_time_is_named_and_requests_still_count() {
    let mut c = backed_up();
    assert_eq!(c.after(&["backup schedule=@never request=a"]), [START]);
    assert!(
        c.is_ready() && c.condition("BackupReady").starts_with("False BackupFailed: spec.backup.schedule")
    );
}

#[test]
fn a_failed_backup_is_named_and_repeated_later_and_later() {
    let mut c = backed_up();
    c.after(&["backup request=a"]);
    assert_eq!(c.after(&[FAILED]), [STOP]);
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: it says why");
    assert!(c.is_ready() && c.status.backup.as_ref().unwrap().recent.len() == 1);
    assert_eq!(c.after(&[]), [START], "after 10 s");
    assert_eq!([c.after(&[FAILED]), c.after(&[]), c.after(&[])].concat(), [STOP]);
    assert_eq!(c.after(&[]), [START], "after 20 s");
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: it says why");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert!(c.condition("BackupReady").starts_with("True") && c.count_events("BackupFailed") == 2);
}

#[test]
fn a_pod_that_cannot_start_is_named_and_another_storage_is_tried_at_once() {
    let mut c = backed_up();
    c.after(&["backup claim=wrong"]);
    assert!(c.condition("BackupReady").starts_with("False NoBackupYet"));
    assert_eq!(c.after(&["transfer backup stuck"]), NOTHING);
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: no such volume");
    assert_eq!(c.after(&["backup claim=right"]), [STOP, START]);
}

#[test]
fn a_pod_that_cannot_be_created_is_a_failed_backup_of_a_ready_cluster() {
    let mut c = backed_up();
    c.refusal = Some("exceeded quota");
    assert_eq!(c.after(&["backup request=a"]), [START]);
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: its Pod cannot be created: exceeded quota");
    assert!(c.is_ready());
    assert_eq!(c.after(&[]), [START]);
}

#[test]
fn a_deleted_pod_is_started_again_and_has_not_failed() {
    let mut c = backed_up();
    c.after(&["backup request=a"]);
    assert_eq!(c.after(&["transfer backup terminating", FAILED]), NOTHING);
    assert_eq!(c.after(&["transfer backup absent"]), [START]);
    assert!(c.condition("BackupReady").starts_with("True") && c.count_events("BackupFailed") == 0);
}

#[test]
fn a_new_operator_neither_stops_nor_repeats_a_backup() {
    let mut c = running();
    c.restart_operator();
    assert_eq!(c.after(&[]), NOTHING);
    c.change(&[SUCCEEDED]);
    c.pass();
    c.restart_operator();
    assert_eq!((c.after(&[]), c.count_events("BackupCompleted")), (vec![STOP.to_owned()], 1));
}

#[test]
fn a_backup_gives_way_to_moving_slots_and_is_made_after_them() {
    let mut c = running();
    let before = c.snapshot.valkey.nodes.clone();
    assert_eq!(c.after(&["node 2-0 job=0-0:10922-11000", "node 0-0 incoming=2-0:10922-11000"]), [STOP]);
    c.snapshot.valkey.nodes = before;
    assert_eq!((c.after(&[]), c.count_events("BackupFailed")), (vec![START.to_owned()], 0));
}

#[test]
fn a_backup_that_is_due_waits_for_a_primary_of_each_shard() {
    let mut c = backed_up();
    assert_eq!(c.after(&["node 1-0 silent=Timeout", "backup request=a"]), NOTHING);
    assert_eq!(c.after(&["pod 1-0 absent", "node 1-1 primary=5461-10921 epoch=9", "known"]), [START]);
}

#[test]
fn nothing_of_the_backups_stays_in_the_status_without_the_field() {
    let mut c = running();
    assert_eq!(c.after(&["backup off"]), [STOP]);
    assert_eq!((c.is_ready(), c.condition("BackupReady"), c.status.backup), (true, String::new(), None));
}

#[test]
fn a_backup_gives_way_for_a_minute_to_a_member_that_a_quota_refuses() {
    let mut c = running();
    let now = c.snapshot.now;
    c.snapshot.history.quota_refusals = Some(QuotaRefusals { first: now, last: now });
    assert_eq!(c.after(&[]), [STOP]);
    assert_eq!(c.after(&[]), NOTHING);
    c.wait(60);
    assert_eq!(c.after(&[]), [START], "its room did not help");
}
