//! Tests `status.problems`.

use testkit::plan_world::parse_world;
use testkit::report::report;
use valkey_cluster_core::api::{ValkeyCluster, ValkeyClusterSpec, ValkeyClusterStatus};
use valkey_cluster_core::model::{Advice, BlockReason, Moment, Plan, Shard, SpecSource};
use valkey_cluster_core::plan::record::in_sync_status;
use valkey_cluster_core::report::invalid_spec_status;

use super::clusters::{formed, report_for};
use super::passes::SimulatedCluster;
use super::restores::lose_shard;

fn reasons(status: &ValkeyClusterStatus) -> Vec<&str> {
    status.problems.iter().map(|problem| problem.reason.as_str()).collect()
}

fn status_for(plan: &Plan) -> ValkeyClusterStatus {
    report(&formed(1), plan, &[], None).status
}

#[test]
fn lists_every_kind_of_problem_once_and_worst_first() {
    let mut c = SimulatedCluster::new(&["cluster 3x1 healthy", "backup"]);
    c.after(&["transfer backup failed"]);
    c.change(&["user app missing", "dead 1-0 Refused"]);
    c.snapshot.desired.source = SpecSource::LastWorking("a typo".to_owned());
    let status = report_for(&c.snapshot, Some(&c.status)).status;
    assert_eq!(reasons(&status), ["InvalidSpec", "PrimaryLost", "UserRefused", "BackupFailed", "KnownFault"]);
    assert!(status.problems.iter().all(|problem| !problem.next.is_empty()), "{status:?}");
    assert_eq!(report_for(&c.snapshot, Some(&status)).status.problems, status.problems);
}

#[test]
fn own_next_step_replaces_general_remedy() {
    let mut plan = Plan::default();
    plan.block(BlockReason::NoWorker, Some(Shard(2)), Advice::new("a is wrong", "fix a").joined_by(". "));
    plan.block(BlockReason::CrashLoop, None, "b said: no; stop it");
    let status = status_for(&plan);
    assert_eq!(status.message, "a is wrong. Fix a; also: b said: no; stop it");
    let [a, b] = status.problems.as_slice() else { panic!("{status:?}") };
    assert_eq!((a.shard, a.problem.as_str(), a.next.as_str()), (Some(2), "a is wrong", "fix a"));
    assert_eq!((b.shard, b.problem.as_str()), (None, "b said: no; stop it"));
    assert!(b.next.ends_with("kubectl valkey logs c -n ns"), "{b:?}");
}

#[test]
fn problem_in_every_shard_hides_no_others() {
    let mut plan = Plan::default();
    for shard in 0..100 {
        plan.block(BlockReason::SyncFails, Some(Shard(shard)), format!("shard {shard} cannot sync"));
    }
    plan.block(BlockReason::SettingRefused, None, "a typo");
    assert_eq!(reasons(&status_for(&plan)), ["SyncFails", "SyncFails", "SyncFails", "SettingRefused"]);
}

#[test]
fn count_and_size_are_bounded() {
    use BlockReason::{CrashLoop, NoWorker, NotEmpty, SlotsStuck, StaleCopy, SyncFails, Unproven, Unseen};
    let (mut plan, long) = (Plan::default(), "ü".repeat(50_000));
    for code in [CrashLoop, NoWorker, NotEmpty, SlotsStuck, StaleCopy, SyncFails, Unproven, Unseen] {
        for shard in 0..3 {
            plan.block(code, Some(Shard(shard)), Advice::new(format!("{code:?} {shard} {long}"), &long));
        }
    }
    let problems = status_for(&plan).problems;
    assert_eq!(problems.len(), 20);
    for text in problems.iter().flat_map(|listed| [&listed.problem, &listed.next]) {
        assert!(text.len() <= 2000 && text.ends_with('…'), "{} bytes", text.len());
    }
}

#[test]
fn error_of_both_backup_and_journal_is_listed_once() {
    let mut c = SimulatedCluster::new(&["cluster 2x0 healthy", "backup continuous"]);
    c.change(&["in-sync recorded"]);
    c.status.in_sync = in_sync_status(&c.snapshot.recorded.in_sync);
    for lines in [&[][..], &["journal works"], &["transfer backup succeeded"], &["journal refused"]] {
        c.after(lines);
    }
    assert_eq!(reasons(&c.status), ["JournalInterrupted", "KnownFault"]);
    let journal_error = c.status.problems[0].problem.replace("Writes are not being stored: ", "");
    let mut with_backup_error = |error: &str| {
        c.status.backup.as_mut().unwrap().last_error = Some(error.to_owned());
        report_for(&c.snapshot, Some(&c.status)).status
    };
    assert_eq!(reasons(&with_backup_error(&journal_error)), ["BackupFailed", "KnownFault"]);
    assert_eq!(
        reasons(&with_backup_error("another error")),
        ["BackupFailed", "JournalInterrupted", "KnownFault"]
    );
}

#[test]
fn backup_failure_needs_no_action_during_refill() {
    let mut c = SimulatedCluster::new(&["cluster 3x0 healthy", "backup refill"]);
    c.after(&["transfer backup succeeded"]);
    lose_shard(&mut c, 1, 0);
    c.after(&[]);
    c.status.backup.as_mut().unwrap().last_error = Some("a shard is closed".to_owned());
    let status = report_for(&c.snapshot, Some(&c.status)).status;
    let failure = status.problems.iter().find(|problem| problem.reason == "BackupFailed").unwrap();
    assert_eq!(failure.next, "");
}

#[test]
fn unusable_spec_replaces_earlier_error_and_keeps_other_problems() {
    let mut cr = ValkeyCluster::new("c", ValkeyClusterSpec::default());
    let world = parse_world(&["cluster 3x1 healthy", "dead 1-0 Refused"]).unwrap();
    cr.status = Some(report_for(&world, None).status);
    for error in ["a typo", "another typo"] {
        let status = invalid_spec_status(&cr, cr.status.as_ref().unwrap(), error, Moment(0));
        assert_eq!(reasons(&status), ["InvalidSpec", "PrimaryLost", "KnownFault"]);
        assert_eq!(status.problems[0].problem, error);
        cr.status = Some(status);
    }
    assert_eq!(report_for(&formed(1), cr.status.as_ref()).status.problems, []);
}
