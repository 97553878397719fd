//! Tests the automatic verification of backups over several reconciliation passes.

use valkey_cluster_core::model::transfer::{TransferResult, Verified, Work};

use super::backups::{finish_backup_pod, task_of};
use super::clusters::report_for;
use super::passes::SimulatedCluster;

const START_BACKUP: &str = "start backup of 0-16383";
const STOP: &str = "stop backup";
const NO_STEPS: [&str; 0] = [];
const SUCCEEDED: &str = "transfer backup succeeded";
const DAY_S: i64 = 86_400;

fn newest(c: &SimulatedCluster) -> String {
    c.status.backup.as_ref().unwrap().recent[0].name.clone()
}

fn verify_newest(c: &SimulatedCluster) -> String {
    format!("verify backup {}", newest(c))
}

/// Returns a cluster whose first backup is being verified.
fn verifying() -> SimulatedCluster {
    let mut c = SimulatedCluster::new(&["cluster 3x1 healthy", "backup verifies"]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, &verify_newest(&c)]);
    c
}

/// Lets days pass until a transfer starts, and returns how many that took.
fn days_until_start(c: &mut SimulatedCluster) -> usize {
    let mut steps_by_day = std::iter::repeat_with(|| {
        c.wait(DAY_S);
        c.after(&[])
    });
    steps_by_day.by_ref().take(20).position(|steps| !steps.is_empty()).unwrap() + 1
}

fn last_good_in_task(c: &SimulatedCluster) -> Option<String> {
    let Work::Backup { keep, .. } = &task_of(c).work else { panic!("no backup is running") };
    keep.last_good.clone()
}

#[test]
fn verifies_the_first_backup_and_then_once_a_week() {
    let mut c = verifying();
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_eq!([c.after(&["backup request=a"]), c.after(&[SUCCEEDED])].concat(), [START_BACKUP, STOP]);
    assert!((2..=8).contains(&days_until_start(&mut c)));
    assert_eq!(task_of(&c).order.required_backup, Some(newest(&c)));
    c.after(&[SUCCEEDED]);
    c.restart_operator();
    assert_eq!(days_until_start(&mut c), 7);
}

#[test]
fn existing_backups_wait_for_their_turn() {
    let mut c = SimulatedCluster::new(&["cluster 3x1 healthy", "backup"]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    c.wait(30 * DAY_S);
    assert_eq!(c.after(&[]), NO_STEPS, "it is turned off");
    assert_eq!(c.after(&["backup verifies"]), NO_STEPS);
    assert!((1..=7).contains(&days_until_start(&mut c)));
}

#[test]
fn only_a_scheduled_backup_waits_for_a_verification() {
    let mut c = verifying();
    c.change(&["backup schedule=@hourly"]);
    c.wait(3600);
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_eq!(c.after(&["backup request=a"]), [STOP, START_BACKUP]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, &verify_newest(&c)], "the verification is still due");
    c.status.copies.backup = Some(newest(&c));
    assert_eq!(c.after(&[]), [STOP, START_BACKUP], "a repair needs a backup");
}

#[test]
fn damage_starts_a_backup_and_keeps_the_last_good_one() {
    let is_alerting =
        |c: &SimulatedCluster| report_for(&c.snapshot, Some(&c.status)).gauges.backup.unwrap().is_damaged;
    let mut c = verifying();
    let good = newest(&c);
    c.after(&[SUCCEEDED]);
    c.after(&["backup request=a"]);
    assert_eq!(last_good_in_task(&c).as_ref(), Some(&good));
    c.after(&[SUCCEEDED]);
    days_until_start(&mut c);
    for backoff_s in [10, 20, 40] {
        let damaged = Verified {
            name: newest(&c),
            damage: Some("a part is missing".to_owned()),
            ..Verified::default()
        };
        assert_eq!(finish_backup_pod(&mut c, TransferResult::Verified(damaged)), [STOP]);
        assert!(is_alerting(&c));
        c.wait(backoff_s - 9);
        assert_eq!(c.after(&[]), [START_BACKUP]);
        assert_eq!(last_good_in_task(&c).as_ref(), Some(&good));
        assert_eq!(c.after(&[SUCCEEDED]), [STOP, &verify_newest(&c)]);
    }
    c.after(&[SUCCEEDED]);
    assert!(c.condition("BackupReady").starts_with("True") && is_alerting(&c));
    c.wait(3600);
    assert!(!is_alerting(&c));
}

#[test]
fn unreachable_storage_is_retried_before_it_is_reported() {
    let mut c = verifying();
    for attempt in 1..=7 {
        assert!(c.condition("BackupReady").starts_with("True"), "attempt {attempt}");
        assert_eq!(c.after(&["transfer backup failed"]), [STOP]);
        c.wait(3600);
        assert_eq!(c.after(&[]), [verify_newest(&c)]);
    }
    assert!(c.condition("BackupReady").starts_with("False VerificationFailed"));
}

#[test]
fn weekly_verification_does_not_repeat_a_request() {
    let mut c = verifying();
    c.after(&[SUCCEEDED]);
    assert_eq!(
        [c.after(&["backup verify=older"]), c.after(&[SUCCEEDED])].concat(),
        ["verify backup older", STOP]
    );
    days_until_start(&mut c);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
}
