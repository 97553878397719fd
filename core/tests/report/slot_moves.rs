//! Tests how the status reports slot migration progress.

use testkit::moving_slots::{
    SCALE_IN_HALFWAY, SCALE_IN_START, SCALE_OUT_HALFWAY, SCALE_OUT_START, SLOT_BYTES, world,
};

use super::clusters::{golden, report_for};

#[test]
fn reports_scale_out_progress() {
    let new = &["status served=0,1,2"];
    let initial = report_for(&world(SCALE_OUT_START, new, 0), None).status;
    let operation = initial.operation.as_ref().unwrap();
    assert_eq!(operation.progress, "MovingSlots 0/4096, 0/768 MiB, 0 MiB/s");
    let halfway =
        report_for(&world(SCALE_OUT_HALFWAY, &["node 1-0 job=3-0:6144-6825"], 4000), Some(&initial));
    golden("18-moving-out", &halfway);
    let bytes = halfway.status.operation.as_ref().unwrap().bytes.unwrap();
    assert_eq!(bytes.done, i64::try_from(2048 * SLOT_BYTES).unwrap());
    // Client writes and elapsed time alone do not change the counters.
    let later = world(SCALE_OUT_HALFWAY, &["node 1-0 job=3-0:6144-6825", "node 2-0 data=9"], 9000);
    assert_eq!(report_for(&later, Some(&halfway.status)).status.operation, halfway.status.operation);
    assert!(
        report_for(&world(SCALE_IN_START, &[], 12_000), Some(&halfway.status)).status.operation.is_none(),
        "the operation should end once all slots have moved"
    );
}

#[test]
fn reports_scale_in_progress() {
    let fewer = &["spec shards=3"];
    let initial = report_for(&world(SCALE_IN_START, fewer, 0), None).status;
    assert_eq!(initial.operation.as_ref().unwrap().progress, "MovingSlots 0/4096, 0/768 MiB, 0 MiB/s");
    let halfway = report_for(
        &world(SCALE_IN_HALFWAY, &["spec shards=3", "node 3-0 job=2-0:14336-15017"], 8000),
        Some(&initial),
    );
    golden("19-moving-in", &halfway);
}
