//! Tests when slot sizes are measured, and that an estimate is never reported as a measurement.

use testkit::plan_world::parse_world;
use valkey_cluster_core::model::FailureBackoff;
use valkey_cluster_core::model::balance::{SizeObservation, SizeSurvey};
use valkey_cluster_core::plan::plan;

#[test]
fn measures_slots_once_migration_starts() {
    let is_needed = |change| {
        SizeSurvey::is_needed(
            &parse_world(&["cluster 2x0 healthy", "all nodes keys=10 data=100000000", change]).unwrap(),
        )
    };
    assert!(!is_needed("node 0-0 keys=20"));
    assert!(is_needed("node 0-0 job=1-0:0-99"));
}

#[test]
fn negligible_data_is_not_measured() {
    let is_needed = |memory| {
        let world = ["cluster 2x0 healthy", "all nodes keys=10", memory, "node 0-0 job=1-0:0-99"];
        SizeSurvey::is_needed(&parse_world(&world).unwrap())
    };
    assert!(!is_needed("all nodes data=1000000 limit=0"));
    assert!(!is_needed("all nodes data=1000000 limit=100000000"));
    assert!(is_needed("all nodes data=1000000 limit=10000000"), "a low maxmemory should require measuring");
    assert!(
        is_needed("all nodes data=10000000 limit=0"),
        "the shards' combined size should require measuring"
    );
}

#[test]
fn rejection_mentions_unmeasured_sizes() {
    let mut world = parse_world(&[
        "cluster 2x0 healthy",
        "node 0-0 primary=0-29 data=570000 used=570000",
        "node 1-0 primary=30-16383 data=570000 used=570000 known",
        "all nodes keys=10 limit=1000000",
    ])
    .unwrap();
    // Clear the measured sizes, as on a standby operator, which does not measure them.
    world.valkey.sizes = SizeObservation::default();
    let blocked = plan(&world, &FailureBackoff::default()).blocked;
    assert!(
        blocked[0].advice.to_string().contains("(worst case, because the slots have not been measured)"),
        "{blocked:?}"
    );
}
