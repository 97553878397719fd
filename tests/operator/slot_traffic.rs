//! Tests the slot migration metrics.
//!
//! In the snapshots, `node 0-0 job=3-0:0-1364` means that member 0 of shard 0 is migrating slots 0-1364 to member 0
//! of shard 3. The last argument of `world` is the elapsed time in milliseconds.

use testkit::moving_slots::{SCALE_OUT_HALFWAY, SCALE_OUT_START, SLOT_BYTES, world};
use valkey_cluster_operator::model::{
    FailureBackoff, MigrationState, NodeReport, NodeStep, Observed, PodUid, ProbeFailure, Role,
    SlotMigration, Snapshot, Step,
};
use valkey_cluster_operator::plan::plan;
use valkey_cluster_operator::telemetry::slot_traffic::{MigrationActivity, SlotTraffic};

fn node(s: &mut Snapshot, shard: u16, index: u16) -> &mut NodeReport {
    match s.valkey.nodes.get_mut(&PodUid::new(format!("u{shard}-{index}"))) {
        Some(Observed::Reported(node)) => node,
        other => panic!("no such node: {other:?}"),
    }
}

/// Sets the state of all slot migrations on shard 0's primary.
fn with_migration_state(mut s: Snapshot, state: MigrationState) -> Snapshot {
    node(&mut s, 0, 0).slot_migrations.iter_mut().for_each(|job: &mut SlotMigration| job.state = state);
    s
}

#[test]
fn counts_moved_slots_once() {
    let mut traffic = SlotTraffic::default();
    let before = world(SCALE_OUT_START, &["node 0-0 job=3-0:0-1364"], 0);
    assert_eq!(
        traffic.record_snapshot(&before),
        MigrationActivity::default(),
        "the first observation should count nothing"
    );
    let after = with_migration_state(
        world(SCALE_OUT_HALFWAY, &["node 0-0 job=3-0:0-1364"], 4000),
        MigrationState::Done,
    );
    let moved = MigrationActivity { slots: 2048, bytes: 2048 * SLOT_BYTES, jobs_ms: vec![4000], failed: 0 };
    assert_eq!(traffic.record_snapshot(&after), moved);
    assert_eq!(
        traffic.record_snapshot(&after),
        MigrationActivity::default(),
        "a finished migration should count only once"
    );
}

#[test]
fn times_migration_from_start() {
    let s = world(SCALE_OUT_START, &[], 0);
    let start_step = plan(&s, &FailureBackoff::default())
        .steps
        .into_iter()
        .find(|p| matches!(p.step, Step::Node(NodeStep::MigrateSlots { .. })))
        .unwrap()
        .step;
    let Step::Node(NodeStep::MigrateSlots { on, slots, .. }) = &start_step else { panic!("{start_step}") };
    let mut traffic = SlotTraffic::default();
    traffic.record_snapshot(&s);
    traffic.record_step(&start_step, s.now);
    // The migration ended before the next observation.
    let job = format!("node {}-0 job=3-0:{}", on.shard, slots.to_string().replace(' ', ","));
    let mut next = world(SCALE_OUT_START, &[&job], 700);
    node(&mut next, on.shard.0, 0)
        .slot_migrations
        .iter_mut()
        .for_each(|job| job.state = MigrationState::Done);
    assert_eq!(traffic.record_snapshot(&next).jobs_ms, [700]);
}

#[test]
fn failed_or_unobserved_migration_counts_no_slots() {
    let running = || world(SCALE_OUT_START, &["node 0-0 job=3-0:0-1364"], 0);
    let mut traffic = SlotTraffic::default();
    traffic.record_snapshot(&running());
    let failed = MigrationActivity { failed: 1, ..MigrationActivity::default() };
    assert_eq!(traffic.record_snapshot(&with_migration_state(running(), MigrationState::Failed)), failed);
    assert_eq!(
        traffic.record_snapshot(&with_migration_state(running(), MigrationState::Failed)),
        MigrationActivity::default(),
        "a failed migration should count only once"
    );
    traffic.record_snapshot(&running());
    traffic.record_snapshot(&world(SCALE_OUT_START, &["node 0-0 silent=Timeout"], 0));
    assert_eq!(
        traffic.record_snapshot(&with_migration_state(running(), MigrationState::Done)),
        MigrationActivity::default(),
        "a migration should not count if its source was unresponsive"
    );
}

#[test]
fn ignores_slots_that_stay_in_shard() {
    let before = world(SCALE_OUT_START, &[], 0);
    let mut taken_over = world(SCALE_OUT_START, &[], 0);
    let slots = node(&mut taken_over, 0, 0).slots().clone();
    node(&mut taken_over, 0, 1).role = Role::Primary { slots };
    taken_over.valkey.nodes.insert(PodUid::new("u0-0"), Observed::Unreachable(ProbeFailure::Refused));
    let mut claimed_twice = world(SCALE_OUT_START, &[], 0);
    node(&mut claimed_twice, 3, 0).role = Role::Primary { slots: "0-99".parse().unwrap() };
    for (case, s) in
        [("a replica took over", &taken_over), ("the source still claims the slots", &claimed_twice)]
    {
        let mut traffic = SlotTraffic::default();
        traffic.record_snapshot(&before);
        assert_eq!(traffic.record_snapshot(s), MigrationActivity::default(), "{case}");
    }
}

#[test]
fn counts_moves_from_unresponsive_source() {
    let mut traffic = SlotTraffic::default();
    traffic.record_snapshot(&world(SCALE_OUT_START, &[], 0));
    let unresponsive = world(
        SCALE_OUT_START,
        &["node 0-0 silent=Timeout", "node 1-0 silent=Timeout", "node 3-0 silent=Timeout"],
        0,
    );
    assert_eq!(traffic.record_snapshot(&unresponsive), MigrationActivity::default());
    let arrived = world(SCALE_OUT_HALFWAY, &["node 0-0 silent=Timeout"], 0);
    assert_eq!(traffic.record_snapshot(&arrived).slots, 2048);
    assert_eq!(
        traffic.record_snapshot(&world(SCALE_OUT_HALFWAY, &[], 0)),
        MigrationActivity::default(),
        "slots should not be counted again when the source returns"
    );
}
