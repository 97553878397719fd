//! Tests what the status and the events say about `spec.balance`. Clusters and loads are written in the
//! `testkit::plan_world` notation.

use valkey_cluster_core::api::status::OperationKind;
use valkey_cluster_core::model::LeadershipState;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::model::balance::LayoutPurpose;
use valkey_cluster_core::plan::record::recorded_state;

use super::clusters::{plan_for, report_for};
use super::passes::SimulatedCluster;

/// Three hot slots in shard 0, which rebalancing spreads across the shards.
const HOT_SLOTS: &str = "load weights 0-16383=1000 100,200,300=3000000";
const HOT_KEY: &str = "load weights 0-16383=1000 100=90000000";
const EVEN_LOAD: &str = "load weights 0-16383=5000";
/// Each shard's slots after rebalancing `HOT_SLOTS`.
const BALANCED_LAYOUT: [&str; 3] = ["0-199 201-299 301-5460", "300 5461-10921", "200 10922-16383"];
/// The changes that give each primary its slots from `BALANCED_LAYOUT`.
const REBALANCED_NODES: [&str; 3] = [
    "node 0-0 primary=0-199,201-299,301-5460",
    "node 1-0 primary=300,5461-10921",
    "node 2-0 primary=200,10922-16383 known",
];
const NEARLY_FULL_NODES: &str = "all nodes data=6000 used=6000 limit=8000";
const LARGE_SLOTS: &str = "load bytes 0-16383=3000";

fn cluster(lines: &[&str]) -> SimulatedCluster {
    SimulatedCluster::new(
        &[&["cluster 3x1 healthy", "balance by=Traffic", "all nodes data=10000"], lines].concat(),
    )
}

/// Applies these changes, and returns whether the next pass updates the status or emits an event.
fn causes_update(c: &mut SimulatedCluster, lines: &[&str]) -> bool {
    let before = (c.status.clone(), c.events.len());
    c.change(lines);
    c.pass();
    before != (c.status.clone(), c.events.len())
}

fn assert_unbalanced(c: &SimulatedCluster, reason: &str, expected: &str) {
    let text = c.condition("Unbalanced");
    assert!(text.starts_with(&format!("True {reason}: ")) && text.contains(expected), "{text}");
    let listed = c.status.problems.iter().find(|problem| problem.reason == "Unbalanced").unwrap();
    assert!(text.ends_with(&Advice::new(&listed.problem, &listed.next).to_string()), "{listed:?}");
    assert_eq!(listed.next.is_empty(), reason == "Waiting", "{listed:?}");
}

/// Returns the `Balancing…` events that a report on the current snapshot would emit, as `<reason>: <note>`.
fn balancing_notes(c: &SimulatedCluster) -> Vec<String> {
    let events = report_for(&c.snapshot, Some(&c.status)).events;
    let balancing_events = events.iter().filter(|event| event.reason.starts_with("Balancing"));
    balancing_events.map(|event| format!("{}: {}", event.reason, event.note)).collect()
}

#[test]
fn even_or_unknown_load_is_not_reported() {
    let without_balance = SimulatedCluster::new(&["cluster 3x1 healthy"]);
    for lines in [&[EVEN_LOAD][..], &[], &[HOT_SLOTS, "load looks 4"]] {
        assert_eq!(cluster(lines).status, without_balance.status, "{lines:?}");
    }
}

#[test]
fn reports_imbalance_and_stays_ready() {
    let in_cooldown = "layout Load 0-5460 5461-10921 10922-16383 reached=1000";
    let cases: [(&[&str], &str, &str); 4] = [
        (
            &[HOT_KEY],
            "HotSlot",
            "Shard 0 has more traffic than spec.balance allows, and moving slots would not help because slot 100 ",
        ),
        (&[HOT_SLOTS, NEARLY_FULL_NODES, LARGE_SLOTS], "NoRoom", "raise the memory limits"),
        (&["balance mode=Report", HOT_SLOTS], "ReportOnly", "set spec.balance.mode to Automatic"),
        (&[HOT_SLOTS, in_cooldown], "Waiting", "no other operation is in progress, but not before "),
    ];
    for (lines, reason, expected) in cases {
        let mut c = cluster(lines);
        assert_unbalanced(&c, reason, expected);
        assert!(c.is_ready() && !causes_update(&mut c, &[]), "{reason}");
        assert!(
            causes_update(&mut c, &["load weights 0-16383=5000"]) && c.condition("Unbalanced").is_empty()
        );
    }
}

#[test]
fn missing_statistics_are_explained() {
    let off = "config.cluster-slot-stats-enabled=no";
    let (on_nodes, in_spec) = (format!("all nodes {off}"), format!("spec {off}"));
    let threads = ["balance by=CPU", "spec config.io-threads=4", "all nodes version=9.0.0"];
    let cases: [(&[&str], &str); 4] = [
        (&[&on_nodes, &in_spec], "spec.config disables cluster-slot-stats-enabled"),
        (
            &[&on_nodes, "all nodes version=8.0.1"],
            "crash Valkey 8.0.1 after a failover; set spec.image to 8.0.3",
        ),
        (&["node 2-1 version=8.1.0"], "set spec.image to 8.1.1"),
        (&threads, "set spec.balance.by to Traffic"),
    ];
    for (lines, expected) in cases {
        let mut c = cluster(lines);
        assert_unbalanced(&c, "NoStatistics", expected);
        assert!(
            causes_update(&mut c, &["balance by=Memory"]) && c.condition("Unbalanced").is_empty(),
            "{expected}"
        );
    }
    assert_eq!(cluster(&threads[..2]).condition("Unbalanced"), "");
}

#[test]
fn proposes_rebalancing_once() {
    let mut c = cluster(&["balance mode=Report"]);
    c.change(&[HOT_SLOTS]);
    let note = "BalancingProposed: Automatic mode would move slot 300 from shard 0 to 1, slot 200 from \
                shard 0 to 2, which takes the busiest shard's traffic from 170% to 100% of the mean";
    assert_eq!(balancing_notes(&c), [note]);
    c.after(&[]);
    assert_eq!((c.count_events("BalancingProposed"), c.status.balance.is_none()), (1, true));
    assert!(causes_update(&mut c, &["balance mode=Automatic"]) && c.count_events("BalancingStarted") == 1);
}

#[test]
fn briefly_unowned_slot_keeps_cluster_ready() {
    let mut c = cluster(&[HOT_SLOTS]);
    c.change(&[REBALANCED_NODES[0]]);
    c.pass();
    assert!(c.status.waiting.iter().any(|step| step.reason == "AssigningSlots"), "{:?}", c.status.waiting);
    assert!(c.is_ready(), "{:?}", c.status.conditions);
    c.change(&["past unowned 1500"]);
    c.pass();
    assert!(!c.is_ready());
}

#[test]
fn stays_ready_throughout_rebalancing() {
    let mut c = cluster(&[HOT_SLOTS]);
    let initial_record = c.status.balance.clone().unwrap();
    assert_eq!(initial_record.layout, BALANCED_LAYOUT);
    assert_eq!((initial_record.planned_for, &initial_record.reached_at), (LayoutPurpose::Load, &None));
    assert!(c.is_ready() && c.condition("Unbalanced").is_empty());
    assert!(
        c.condition("Progressing").starts_with("True RebalancingSlots"),
        "{}",
        c.condition("Progressing")
    );

    c.restart_operator();
    c.change(&["load unknown 0", "sizes unknown 0"]);
    assert!(c.pass().is_empty() && c.is_ready(), "rebalancing should wait for the slot sizes");
    c.change(&["sizes unknown 30000"]);
    assert_eq!(c.pass().len(), 2);
    assert!(c.is_ready() && c.status.balance.as_ref() == Some(&initial_record));
    assert_eq!(c.status.operation.as_ref().map(|operation| operation.kind), Some(OperationKind::Rebalancing));

    // The target claims a slot before the source has given it up.
    c.change(&[REBALANCED_NODES[1]]);
    c.pass();
    assert!(c.is_ready() && c.status.balance.as_ref() == Some(&initial_record), "{:?}", c.status.conditions);

    c.change(&REBALANCED_NODES);
    assert_eq!(
        balancing_notes(&c),
        ["BalancingCompleted: Rebalancing finished; all planned slots have moved"]
    );
    c.pass();
    assert!(c.is_ready());
    c.after(&[HOT_SLOTS]);
    let reached = c.status.balance.clone().unwrap();
    assert!(reached.reached_at.is_some() && reached.planned_at == initial_record.planned_at);
    assert_eq!(["BalancingStarted", "BalancingCompleted"].map(|reason| c.count_events(reason)), [1, 1]);
    assert!(c.condition("Progressing").starts_with("False") && c.status.operation.is_none());
    assert!(!causes_update(&mut c, &[]));
}

#[test]
fn reports_slots_skipped_for_capacity() {
    let mut c = cluster(&[HOT_SLOTS]);
    c.change(&[NEARLY_FULL_NODES, "load bytes 200,300=3000"]);
    assert_eq!(
        balancing_notes(&c),
        ["BalancingCompleted: Rebalancing finished, but skipped slots that did not fit"]
    );
    c.pass();
    c.after(&[LARGE_SLOTS]);
    assert_eq!(c.status.balance.as_ref().unwrap().layout, ["0-5460", "5461-10921", "10922-16383"]);
    assert_unbalanced(&c, "NoRoom", "Shard 0");
}

#[test]
fn rebalancing_does_not_mask_failures_or_scaling() {
    let cases: [(&str, bool); 8] = [
        ("node 0-0 job=1-0:300:failed", true),
        ("dead 2-0 Refused", false),
        ("node 2-1 link=syncing", false),
        ("pod 1-1 absent", false),
        ("node 2-0 state=fail", false),
        ("spec shards=4", false),
        ("spec shards=2", false),
        ("spec replicas=2", false),
    ];
    for (line, stays_ready) in cases {
        let mut c = cluster(&[HOT_SLOTS]);
        c.change(&[line]);
        for _ in 0..3 {
            c.pass();
            assert_eq!(c.is_ready(), stays_ready, "{line}: {:?}", c.status.conditions);
        }
    }
}

#[test]
fn scaling_records_layout_without_balancing_events() {
    let c = cluster(&[HOT_SLOTS, "spec shards=2"]);
    let recorded = c.status.balance.as_ref().unwrap();
    assert_eq!((recorded.layout.len(), recorded.planned_for), (2, LayoutPurpose::Scaling));
    assert!(!c.is_ready() && c.events.iter().all(|reason| !reason.starts_with("Balancing")));
}

#[test]
fn load_noise_does_not_update_status() {
    let cases: [(&str, &[&[&str]]); 6] = [
        ("changing measurements", &[&[HOT_SLOTS], &["load weights 100=3500000 200=2600000"]]),
        ("near the tolerance", &[&[HOT_SLOTS], &["load calm 4"]]),
        ("near the minimum load", &[&[HOT_SLOTS], &["load weights 0-16383=500 100,200,300=1500000"]]),
        (
            "two hot slots",
            &[&["load weights 7=50000000 8=49000000", "load keys 7,8=200000"], &["load weights 8=51000000"]],
        ),
        ("two hot shards", &[&["load weights 7=50000000 6000=49000000"], &["load weights 6000=51000000"]]),
        ("minimum gain", &[&["load weights 0-16383=1000 7=35000000"], &["load weights 7=30000000"]]),
    ];
    for (name, loads) in cases {
        let mut c = cluster(&[&["balance mode=Report"], loads[0]].concat());
        assert!(!c.condition("Unbalanced").is_empty(), "{name}");
        for load in loads.iter().cycle().take(4) {
            assert!(!causes_update(&mut c, load), "{name}: {}", c.condition("Unbalanced"));
        }
    }
}

#[test]
fn significant_load_change_updates_condition() {
    let mut c = cluster(&["balance mode=Report", HOT_KEY]);
    c.after(&["load weights 100=1000 200=90000000"]);
    assert_unbalanced(&c, "HotSlot", "slot 200 ");
    c.after(&["load weights 200=60000000 6000=90000000"]);
    assert_unbalanced(&c, "HotSlot", "Shard 1 ");
    c.after(&[HOT_SLOTS]);
    assert_unbalanced(&c, "ReportOnly", "Shard 0 ");
}

#[test]
fn balance_record_round_trips() {
    let mut c = cluster(&[]);
    for lines in [&[HOT_SLOTS][..], &REBALANCED_NODES, &["spec shards=2"]] {
        c.change(lines);
        let record = plan_for(&c.snapshot).balance_record;
        c.pass();
        assert!(record.is_some() && c.snapshot.recorded.balance == record, "{lines:?}");
    }
}

#[test]
fn discards_invalid_layout() {
    let damaged: [&[&str]; 6] = [
        &[],
        &["0-5460", "5461-10921"],
        &["0-5461", "5461-10921", "10922-16383"],
        &["0-10921", "", "10922-16383"],
        &["0-5460", "5461-10921", "the rest"],
        &["5460-0", "5461-10921", "10922-16383"],
    ];
    for layout in damaged {
        let mut c = cluster(&[HOT_SLOTS]);
        c.status.balance.as_mut().unwrap().layout = layout.iter().map(|slots| (*slots).to_owned()).collect();
        c.snapshot.recorded = recorded_state(&c.status);
        c.change(&[EVEN_LOAD]);
        assert!(c.pass().is_empty() && c.status.balance.is_none() && c.is_ready(), "{layout:?}");
    }
}

#[test]
fn standby_does_not_start_rebalancing() {
    let mut c = cluster(&[]);
    c.snapshot.leadership = LeadershipState::Standby;
    c.after(&[HOT_SLOTS]);
    assert_eq!((c.count_events("BalancingStarted"), c.status.balance), (0, None));
}

#[test]
fn disabling_balance_clears_status() {
    let mut c = cluster(&[HOT_SLOTS]);
    c.after(&REBALANCED_NODES);
    c.after(&[HOT_KEY]);
    assert_unbalanced(&c, "HotSlot", "slot 100 ");
    c.change(&["balance off"]);
    assert!(!c.pass().is_empty(), "slots should be spread evenly again");
    assert!(c.status.balance.is_some() && c.condition("Unbalanced").is_empty());
    c.after(&[
        "node 0-0 primary=0-5460",
        "node 1-0 primary=5461-10921",
        "node 2-0 primary=10922-16383 known",
    ]);
    assert!(c.status.balance.is_none());
    assert!(report_for(&c.snapshot, None).load.is_none());
}

/// Returns a cluster that has completed a rebalancing round.
fn rebalanced_cluster() -> SimulatedCluster {
    let layout = "layout Load 0-199,201-299,301-5460 300,5461-10921 200,10922-16383 reached=1000";
    let mut c = cluster(&[&[EVEN_LOAD, layout][..], &REBALANCED_NODES].concat());
    c.pass();
    assert!(c.is_ready(), "{:?}", c.status);
    c
}

#[test]
fn unresponsive_primaries_keep_their_slots() {
    let mut c = rebalanced_cluster();
    c.change(&["node 0-0 silent=Timeout", "node 1-0 silent=Timeout"]);
    let owners = report_for(&c.snapshot, Some(&c.status)).load.unwrap().owners;
    assert_eq!(owners.values().map(ToString::to_string).collect::<Vec<_>>(), BALANCED_LAYOUT);
    c.pass();
    assert_eq!(c.count_events("SlotsMovedByHand"), 0);
    assert!(c.status.waiting.iter().all(|step| step.reason != "MovingSlots"), "{:?}", c.status.waiting);
}

#[test]
fn detects_manually_moved_slots() {
    let mut c = rebalanced_cluster();
    c.change(&["node 0-0 primary=0-199,201-5460", "node 1-0 primary=5461-10921 known"]);
    c.pass();
    assert_eq!(c.count_events("SlotsMovedByHand"), 1);
}
