//! Tests backup scheduling and status over several reconciliation passes.
//!
//! `SimulatedCluster::after` applies changes in the `testkit::plan_world` notation, runs six passes of one second
//! each, and returns the steps that start or stop a backup Pod.

use valkey_cluster_core::api::verification_status::VerificationResult;
use valkey_cluster_core::model::history::QuotaRefusals;
use valkey_cluster_core::model::transfer::{
    BackedUp, BackupEntry, HeldBackup, HoldReason, LineageCause, Task, TransferResult, TransferState,
    Verified, Work,
};
use valkey_cluster_core::plan::record::in_sync_status;

use super::passes::SimulatedCluster;
use super::restores::lose_shard;

const START_BACKUP: &str = "start backup of 0-16383";
const STOP_BACKUP: &str = "stop backup";
const NO_STEPS: [&str; 0] = [];
const SUCCEEDED: &str = "transfer backup succeeded";
const FAILED: &str = "transfer backup failed";

/// Returns a cluster whose first backup is in progress.
fn running() -> SimulatedCluster {
    SimulatedCluster::new(&["cluster 3x1 healthy", "backup"])
}

fn cluster_with_backup() -> SimulatedCluster {
    let mut c = running();
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP]);
    c
}

#[test]
fn stays_ready_during_first_backup() {
    let mut c = running();
    assert_eq!(c.after(&["transfer backup copying"]), NO_STEPS);
    assert!(c.is_ready() && c.condition("BackupReady").starts_with("False NoBackupYet"), "{:?}", c.status);
    assert_eq!(c.status.operation.as_ref().unwrap().progress, "Copying 5/30 keys");
    assert_eq!(c.status.backup.as_ref().unwrap().running.as_deref(), Some("valkey-c-backup"));
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP]);
    assert_eq!(
        c.condition("BackupReady"),
        "True BackupCompleted: Backup t1000000 contains 30 keys (900 bytes)"
    );
    assert_eq!((c.count_events("BackupCompleted"), c.is_ready(), &c.status.operation), (1, true, &None));
}

#[test]
fn each_request_triggers_one_backup() {
    let mut c = cluster_with_backup();
    assert_eq!(c.after(&["backup request=a"]), [START_BACKUP]);
    assert_eq!(c.after(&["backup request=b"]), NO_STEPS, "only one backup should run at a time");
    assert_eq!(
        c.after(&[SUCCEEDED]),
        [STOP_BACKUP, START_BACKUP],
        "the second request should get its own backup"
    );
    assert_eq!(c.status.backup.as_ref().unwrap().request.as_deref(), Some("a"));
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP]);
    c.wait(1_000_000);
    assert_eq!(c.after(&[]), NO_STEPS);
}

#[test]
fn schedule_coalesces_missed_backups() {
    let mut c = cluster_with_backup();
    assert_eq!(c.after(&["backup schedule=@hourly"]), NO_STEPS);
    c.wait(3599 - c.snapshot.now.0 / 1000);
    assert_eq!((c.pass().len(), c.pass().len()), (0, 1), "the backup should start on the hour");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP]);
    c.wait(5 * 3600);
    assert_eq!(c.after(&[]), [START_BACKUP]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP]);
}

#[test]
fn invalid_schedule_still_allows_requests() {
    let mut c = cluster_with_backup();
    assert_eq!(c.after(&["backup schedule=@never request=a"]), [START_BACKUP]);
    assert!(
        c.is_ready() && c.condition("BackupReady").starts_with("False BackupFailed: spec.backup.schedule")
    );
}

#[test]
fn failed_backup_retries_with_backoff() {
    let mut c = cluster_with_backup();
    c.after(&["backup request=a"]);
    assert_eq!(c.after(&[FAILED]), [STOP_BACKUP]);
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: it says why");
    assert!(c.is_ready() && c.status.backup.as_ref().unwrap().recent.len() == 1);
    assert_eq!(c.after(&[]), [START_BACKUP], "the first retry should start after 10 s");
    assert_eq!([c.after(&[FAILED]), c.after(&[]), c.after(&[])].concat(), [STOP_BACKUP]);
    assert_eq!(c.after(&[]), [START_BACKUP], "the second retry should start after 20 s");
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: it says why");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP]);
    assert!(c.condition("BackupReady").starts_with("True") && c.count_events("BackupFailed") == 2);
}

#[test]
fn storage_change_replaces_stuck_pod() {
    let mut c = cluster_with_backup();
    c.after(&["backup claim=wrong"]);
    assert!(c.condition("BackupReady").starts_with("False NoBackupYet"));
    assert_eq!(c.after(&["transfer backup stuck"]), NO_STEPS);
    assert_eq!(c.condition("BackupReady"), "False BackupFailed: no such volume");
    assert_eq!(c.after(&["backup claim=right"]), [STOP_BACKUP, START_BACKUP]);
}

#[test]
fn rejected_pod_fails_backup_not_cluster() {
    let mut c = cluster_with_backup();
    c.transfer_pod_error = Some("exceeded quota");
    assert_eq!(c.after(&["backup request=a"]), [START_BACKUP]);
    assert_eq!(
        c.condition("BackupReady"),
        "False BackupFailed: its Pod cannot be created: exceeded quota; raise that ResourceQuota"
    );
    assert!(c.is_ready());
    assert_eq!(c.after(&[]), [START_BACKUP]);
}

#[test]
fn deleted_pod_is_recreated_without_failure() {
    let mut c = cluster_with_backup();
    c.after(&["backup request=a"]);
    assert_eq!(c.after(&["transfer backup terminating", FAILED]), NO_STEPS);
    assert_eq!(c.after(&["transfer backup absent"]), [START_BACKUP]);
    assert!(c.condition("BackupReady").starts_with("True") && c.count_events("BackupFailed") == 0);
}

#[test]
fn backup_survives_operator_restart() {
    let mut c = running();
    c.restart_operator();
    assert_eq!(c.after(&[]), NO_STEPS);
    c.change(&[SUCCEEDED]);
    c.pass();
    c.restart_operator();
    assert_eq!((c.after(&[]), c.count_events("BackupCompleted")), (vec![STOP_BACKUP.to_owned()], 1));
}

#[test]
fn backup_yields_to_slot_migration() {
    let mut c = running();
    let before = c.snapshot.valkey.nodes.clone();
    assert_eq!(
        c.after(&["node 2-0 job=0-0:10922-11000", "node 0-0 incoming=2-0:10922-11000"]),
        [STOP_BACKUP]
    );
    c.snapshot.valkey.nodes = before;
    assert_eq!((c.after(&[]), c.count_events("BackupFailed")), (vec![START_BACKUP.to_owned()], 0));
}

#[test]
fn backup_waits_for_all_primaries() {
    let mut c = cluster_with_backup();
    assert_eq!(c.after(&["node 1-0 silent=Timeout", "backup request=a"]), NO_STEPS);
    assert_eq!(c.after(&["pod 1-0 absent", "node 1-1 primary=5461-10921 epoch=9", "known"]), [START_BACKUP]);
}

#[test]
fn disabling_backups_clears_status() {
    let mut c = running();
    assert_eq!(c.after(&["backup off"]), [STOP_BACKUP]);
    assert_eq!((c.is_ready(), c.condition("BackupReady"), c.status.backup), (true, String::new(), None));
}

#[test]
fn backup_briefly_yields_quota_to_member() {
    let mut c = running();
    let now = c.snapshot.now;
    c.snapshot.history.quota_refusals = Some(QuotaRefusals { first: now, last: now });
    assert_eq!(c.after(&[]), [STOP_BACKUP]);
    assert_eq!(c.after(&[]), NO_STEPS);
    c.wait(60);
    assert_eq!(c.after(&[]), [START_BACKUP], "backups should resume if yielding the quota did not help");
}

pub(crate) fn task_of(c: &SimulatedCluster) -> &Task {
    c.snapshot.kubernetes.transfers.backup.as_ref().unwrap().task.as_ref().unwrap()
}

/// Finishes the backup Pod with this result, and returns the resulting transfer steps.
pub(crate) fn finish_backup_pod(c: &mut SimulatedCluster, result: TransferResult) -> Vec<String> {
    c.snapshot.kubernetes.transfers.backup.as_mut().unwrap().state = TransferState::Ended(result);
    c.after(&[])
}

#[test]
fn status_shows_next_backup_time() {
    let mut c = cluster_with_backup();
    let next =
        |c: &SimulatedCluster| c.status.backup.as_ref().unwrap().next_at.as_ref().map(|at| at.0.as_second());
    assert_eq!(next(&c), None);
    c.after(&["backup schedule=@hourly"]);
    assert_eq!(next(&c), Some(3600));
}

#[test]
fn loss_records_last_backup_and_restarts_current() {
    let mut c = SimulatedCluster::new(&["cluster 3x0 healthy", "backup"]);
    c.after(&[SUCCEEDED]);
    c.after(&["backup request=a"]);
    let before = task_of(&c).origin.clone();
    lose_shard(&mut c, 1, 0);
    assert_eq!([c.after(&[]), c.after(&[])].concat(), [STOP_BACKUP, START_BACKUP]);
    let (loss, origin) = (c.status.last_loss.as_ref().unwrap(), &task_of(&c).origin);
    assert_eq!((loss.backup.as_deref(), origin.last_good.as_deref()), (Some("t1000000"), Some("t1000000")));
    assert!(origin.mark != before.mark && origin.cause == LineageCause::ShardLost);
}

#[test]
fn reports_held_backup_until_released() {
    let mut c = running();
    let entry = |name: &str, cluster: Option<&str>| BackupEntry {
        name: name.to_owned(),
        keys: 30,
        cluster: cluster.map(str::to_owned),
        ..BackupEntry::default()
    };
    let held = vec![
        HeldBackup { backup: entry("good", None), reason: HoldReason::Before(LineageCause::ShardLost) },
        HeldBackup { backup: entry("theirs", Some("ns/staging")), reason: HoldReason::OtherCluster },
    ];
    let result = BackedUp {
        recent: vec![entry("new", None)],
        held,
        findings: vec!["it says why".to_owned()],
        ..BackedUp::default()
    };
    assert_eq!(finish_backup_pod(&mut c, TransferResult::BackedUp(result)), [STOP_BACKUP]);
    assert!(
        c.condition("BackupHeld")
            .contains("Backup good with 30 keys is the last one before the loss of a shard")
    );
    assert!(
        c.condition("BackupFolderShared")
            .contains("Backup theirs with 30 keys belongs to cluster ns/staging")
    );
    assert!(c.condition("BackupWarning").ends_with("it says why") && c.is_ready());
    assert_eq!(c.after(&["backup release=other"]), NO_STEPS);
    assert_eq!(c.after(&["backup release=good"]), [START_BACKUP]);
    assert_eq!(c.after(&[FAILED]), [STOP_BACKUP], "the retry should wait for the usual backoff");
    assert_eq!([c.after(&[]), c.after(&[SUCCEEDED])].concat(), [START_BACKUP, STOP_BACKUP]);
    assert_eq!(c.condition("BackupHeld"), "");
}

#[test]
fn new_pin_restarts_running_backup() {
    let mut c = running();
    assert_eq!(c.after(&["backup pin=old"]), [STOP_BACKUP, START_BACKUP]);
    assert!(matches!(&task_of(&c).work, Work::Backup { keep, .. } if keep.pinned.contains("old")));
}

#[test]
fn verification_waits_and_is_recorded_separately() {
    let mut c = running();
    assert_eq!(c.after(&["backup verify=latest"]), NO_STEPS);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP_BACKUP, "verify backup latest"]);
    let backups = c.status.backup.clone();
    assert!(c.is_ready() && !c.snapshot.kubernetes.transfers.is_backing_up());
    c.restart_operator();
    let damaged = Verified {
        name: "t1000000".to_owned(),
        keys: 0,
        damage: Some("a part is missing".to_owned()),
        journal: None,
    };
    assert_eq!(finish_backup_pod(&mut c, TransferResult::Verified(damaged)), [STOP_BACKUP]);
    assert_eq!(
        c.condition("BackupWarning"),
        "True BackupWarning: Backup t1000000 is damaged: a part is missing"
    );
    assert_eq!(
        (c.count_events("BackupDamaged"), &c.status.backup.as_ref().unwrap().last_run),
        (1, &backups.unwrap().last_run)
    );
    assert_eq!([c.after(&[]), c.after(&[SUCCEEDED])].concat(), [START_BACKUP, STOP_BACKUP]);
    assert_eq!(
        [c.after(&["backup verify=other"]), c.after(&[FAILED])].concat(),
        ["verify backup other", STOP_BACKUP]
    );
    c.wait(1000);
    assert_eq!(c.after(&[]), NO_STEPS, "a failed verification should not be retried");
    assert_eq!(c.status.last_verification.as_ref().unwrap().result, VerificationResult::Failed);
}

#[test]
fn failed_verification_stays_until_one_succeeds() {
    let mut c = cluster_with_backup();
    for (request, outcome, reason) in [
        ("backup verify=mistyped", FAILED, "ClusterHealthy"),
        ("backup verify=t1000000", FAILED, "VerificationFailed"),
        ("backup verify=older", SUCCEEDED, "VerificationFailed"),
        ("backup request=a", SUCCEEDED, "VerificationFailed"),
        ("backup verify=latest", SUCCEEDED, "ClusterHealthy"),
    ] {
        c.after(&[request]);
        c.after(&[outcome]);
        assert_eq!((c.is_ready(), c.status.reason.as_str()), (true, reason), "{request}");
    }
}

#[test]
fn reason_shows_failing_backup_or_journal() {
    let mut c = running();
    c.after(&[FAILED]);
    assert_eq!((c.is_ready(), c.status.reason.as_str()), (true, "BackupFailed"));

    let mut c = SimulatedCluster::new(&["cluster 2x0 healthy", "backup continuous"]);
    c.change(&["in-sync recorded"]);
    c.status.in_sync = in_sync_status(&c.snapshot.recorded.in_sync);
    for lines in [&[][..], &["journal works"], &[SUCCEEDED], &["journal refused"]] {
        c.after(lines);
    }
    assert_eq!((c.is_ready(), c.status.reason.as_str()), (true, "JournalInterrupted"));
}

#[test]
fn reports_deleted_encryption_key_early() {
    let mut c = cluster_with_backup();
    c.snapshot.desired.backup.as_mut().unwrap().storage.key_secret = Some("key".to_owned());
    assert_eq!([c.after(&[]), c.after(&[SUCCEEDED])].concat(), [START_BACKUP, STOP_BACKUP]);
    c.snapshot.secrets.missing_for_backup.insert("key".to_owned());
    assert_eq!(c.after(&[]), NO_STEPS);
    let condition = c.condition("BackupReady");
    assert!(
        condition.starts_with("False BackupFailed: the Secret key does not exist, and no encrypted backup"),
        "{condition}"
    );
}

#[test]
fn warns_about_unsupported_valkey_version() {
    let mut c = cluster_with_backup();
    for (tag, should_warn) in [("9.2.1", false), ("9", false), ("9.3", true), ("10.0.0", true)] {
        c.snapshot.desired.template.image = format!("valkey/valkey:{tag}");
        c.pass();
        assert_eq!(c.condition("BackupWarning").contains("upgrade the operator"), should_warn, "{tag}");
    }
}

#[test]
fn cpu_quota_error_suggests_backup_resources() {
    let mut c = cluster_with_backup();
    c.transfer_pod_error = Some("must specify limits.cpu for: transfer");
    c.after(&["backup request=a"]);
    assert!(c.condition("BackupReady").ends_with("spec.backup.resources"));
}

#[test]
fn schedule_recovers_from_clock_jump() {
    let mut c = cluster_with_backup();
    c.wait(365 * 86_400);
    assert_eq!(
        [c.after(&["backup schedule=@hourly"]), c.after(&[SUCCEEDED])].concat(),
        [START_BACKUP, STOP_BACKUP]
    );
    c.wait(-365 * 86_400);
    assert_eq!([c.after(&[]), c.after(&[SUCCEEDED]), c.after(&[])].concat(), [START_BACKUP, STOP_BACKUP]);
}
