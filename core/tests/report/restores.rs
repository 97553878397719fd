//! Tests restores, imports and refills (reloading a lost shard from a backup) over several reconciliation passes.
//! Shards stay closed to clients until they are fully loaded, and shards with live data are never closed.
//!
//! `SimulatedCluster::after` applies changes in the `testkit::plan_world` notation, runs several passes, and returns
//! the steps that start, stop or cut over a restore or backup.

use testkit::plan_world::parse_world;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::{Observed, RecordedState};

use super::clusters::plan_for;
use super::passes::SimulatedCluster;

const START: &str = "start restore of 0-16383";
const START_REFILL: &str = "start restore of 5461-10921";
const STOP: &str = "stop restore";
const NO_STEPS: [&str; 0] = [];
const SUCCEEDED: &str = "transfer restore succeeded";
const ALL_NODES: &str = "n0-0 n0-1 n1-0 n1-1 n2-0 n2-1";
/// Shard 1 fails over to its replica.
const FAILOVER: [&str; 3] = ["pod 1-0 absent", "node 1-1 primary=5461-10921 epoch=9", "known"];

/// Returns a new cluster whose restore Pod has just started. `restore` is the line that sets `spec.restore`.
fn restoring_cluster(restore: &str) -> SimulatedCluster {
    let mut c = SimulatedCluster::new(&["cluster 3x1 fresh", restore, "backup"]);
    assert!(
        c.status.restore.is_some() && !c.status.formed,
        "the restore should be recorded before formation"
    );
    assert_eq!(c.after(&[]), NO_STEPS);
    assert!(c.status.formed);
    assert_closed(&c);
    // Formation is not simulated, so swap in formed, empty nodes and keep the users that were set so far.
    let mut formed = parse_world(&["cluster 3x1 healthy", "all nodes keys=0", "all pods gate=none"]).unwrap();
    for (uid, observed) in &mut formed.valkey.nodes {
        let Observed::Reported(node) = observed else { continue };
        let before = c.snapshot.valkey.nodes[uid].reported().unwrap();
        node.users.clone_from(&before.users);
    }
    (c.snapshot.valkey.nodes, c.snapshot.kubernetes) = (formed.valkey.nodes, formed.kubernetes);
    assert_eq!(c.after(&["all nodes config.import-mode=no"]), [START]);
    c.change(&["all nodes keys=5"]);
    c
}

#[track_caller]
fn assert_closed(c: &SimulatedCluster) {
    assert!(!c.is_ready() && c.status.restore.is_some(), "{:?}", c.status);
    assert_eq!(c.nodes_open_to("default"), "");
    assert!(c.snapshot.kubernetes.pods.values().all(|pod| pod.gate != Some(true)));
}

#[track_caller]
fn assert_open(c: &SimulatedCluster, nodes: &str) {
    assert!(c.is_ready() && c.status.restore.is_none(), "{:?}", c.status);
    assert_eq!((c.nodes_open_to("default").as_str(), c.nodes_open_to("_restore").as_str()), (nodes, ""));
}

fn restored_cluster() -> SimulatedCluster {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&["backup off", SUCCEEDED]), [STOP]);
    c
}

#[test]
fn stays_closed_until_restore_succeeds() {
    let mut c = restoring_cluster("restore backup");
    c.wait(86_400);
    assert_eq!(c.after(&["transfer restore copying"]), NO_STEPS);
    assert_closed(&c);
    assert_eq!(c.status.operation.as_ref().unwrap().progress, "Copying 5/30 keys");
    assert_eq!(c.condition("Degraded"), "");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, "start backup of 0-16383"]);
    assert_open(&c, ALL_NODES);
    assert_eq!((c.status.last_restore.as_ref().unwrap().keys, c.count_events("RestoreCompleted")), (30, 1));
}

#[test]
fn first_deployment_waits_for_its_storage_and_reports_no_restore() {
    let mut c = restoring_cluster("restore implied");
    assert_eq!(c.after(&["transfer restore failed"]), [STOP]);
    assert_closed(&c);
    c.wait(60);
    assert_eq!(c.after(&["all nodes keys=0"]), [START]);
    assert_eq!(c.after(&["transfer restore empty"]), [STOP, "start backup of 0-16383"]);
    assert_open(&c, ALL_NODES);
    assert_eq!((&c.status.last_restore, &c.status.last_loss), (&None, &None));
    assert_eq!(["RestoreIncomplete", "RestoreIgnored"].map(|reason| c.count_events(reason)), [0, 0]);
}

#[test]
fn load_that_does_not_add_up_opens_once_with_loss() {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&["backup off", "transfer restore short"]), [STOP]);
    assert_open(&c, ALL_NODES);
    let loss = c.status.last_loss.clone().unwrap();
    assert_eq!((loss.reason.as_str(), loss.slots.as_str()), ("WritesLost", "0-16383"));
    assert!(loss.message.ends_with("30 keys instead of 31 in database 0"), "{}", loss.message);
    assert!(!c.status.last_restore.as_ref().unwrap().is_complete());
    c.wait(3600);
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_eq!(
        ["RestoreIncomplete", "WritesLost", "RestoreCompleted"].map(|reason| c.count_events(reason)),
        [1, 1, 0]
    );
}

#[test]
fn lifted_maxmemory_is_reset_when_pod_ends() {
    let mut c = restoring_cluster("restore backup");
    let maxmemory = |c: &SimulatedCluster| {
        let node = c.snapshot.valkey.nodes.values().find_map(Observed::reported).unwrap();
        node.config["maxmemory"].clone()
    };
    c.after(&["all pods memory=1073741824", "all nodes config.maxmemory=1073741824"]);
    assert_eq!(maxmemory(&c), "1073741824");
    c.after(&["transfer restore failed"]);
    assert!(maxmemory(&c).parse::<u64>().unwrap() < 800 << 20, "{}", maxmemory(&c));
}

#[test]
fn revokes_restore_user_before_opening() {
    let mut c = restoring_cluster("restore backup");
    c.change(&[SUCCEEDED]);
    let mut next = || {
        c.pass();
        (c.nodes_open_to("_restore") == ALL_NODES, c.nodes_open_to("default") == ALL_NODES, c.is_ready())
    };
    assert_eq!([next(), next(), next()], [(true, false, false), (false, false, false), (false, true, false)]);
}

#[test]
fn failed_restore_retries_and_stays_closed() {
    let mut c = restoring_cluster("restore backup");
    for _ in 0..3 {
        assert_eq!(c.after(&["transfer restore failed"]), [STOP]);
        assert_eq!(c.condition("Ready"), "False RestoreFailed: it says why");
        c.wait(600);
        assert_eq!(c.after(&[]), [START]);
        assert_closed(&c);
    }
    c.after(&[SUCCEEDED]);
    assert_open(&c, ALL_NODES);
}

#[test]
fn deleted_pod_restarts_restore() {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&["transfer restore terminating", "transfer restore failed"]), NO_STEPS);
    assert_eq!(c.after(&["transfer restore absent"]), [START]);
    assert_closed(&c);
}

#[test]
fn restore_survives_operator_restart() {
    let mut c = restoring_cluster("restore backup");
    c.restart_operator();
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_closed(&c);
    c.restart_operator();
    assert_eq!(c.after(&["backup off", SUCCEEDED]), [STOP]);
    assert_open(&c, ALL_NODES);
}

#[test]
fn failover_invalidates_restore_result() {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&[SUCCEEDED, "node 1-0 silent=Timeout"]), NO_STEPS);
    assert_closed(&c);
    assert_eq!(c.after(&FAILOVER), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn shard_loss_restarts_restore() {
    let mut c = restoring_cluster("restore backup");
    c.change(&[SUCCEEDED, "dead 1-0 Refused", "dead 1-1 Refused", "pod 1-0 absent", "pod 1-1 absent"]);
    assert_eq!(c.after(&["pod 1-2 fresh", "node 1-2 admitted=true", "known"]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn source_change_invalidates_restore_result() {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&[SUCCEEDED, "restore import"]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn removing_restore_opens_cluster_with_warning() {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&["backup off", "restore off"]), [STOP]);
    assert_open(&c, ALL_NODES);
    assert!(c.status.last_restore.as_ref().unwrap().warning.is_some());
    assert_eq!(c.count_events("RestoreIncomplete"), 1);
    c.after(&["restore backup"]);
    assert!(
        c.condition("RestoreIgnored").starts_with("True"),
        "adding spec.restore again should not resume the restore"
    );
}

#[test]
fn running_cluster_ignores_restore() {
    for should_warn in [true, false] {
        let mut c =
            if should_warn { SimulatedCluster::new(&["cluster 3x1 healthy"]) } else { restored_cluster() };
        for line in ["restore backup", "restore follow"] {
            c.change(&[line]);
            assert_eq!((c.pass(), c.pass()), (vec![], vec![]));
            assert_open(&c, ALL_NODES);
            assert_eq!(c.condition("RestoreIgnored").starts_with("True"), should_warn);
        }
    }
}

#[test]
fn stale_record_does_not_close_cluster() {
    let mut c = restoring_cluster("restore backup");
    let outdated = (c.status.clone(), c.snapshot.recorded.clone());
    c.after(&["backup off", SUCCEEDED]);
    (c.status, c.snapshot.recorded) = outdated;
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_open(&c, ALL_NODES);
}

#[test]
fn erased_status_does_not_repeat_restore() {
    for starts_unresponsive in [false, true] {
        let mut c = restored_cluster();
        (c.status, c.snapshot.recorded) = (ValkeyClusterStatus::default(), RecordedState::default());
        if starts_unresponsive {
            let nodes = c.snapshot.valkey.nodes.clone();
            c.after(&["all nodes silent=Timeout"]);
            c.snapshot.valkey.nodes = nodes;
        }
        assert_eq!(c.after(&[]), NO_STEPS);
        assert_open(&c, ALL_NODES);
    }
}

#[test]
fn erased_status_keeps_loading_cluster_closed() {
    let mut c = restoring_cluster("restore backup");
    (c.status, c.snapshot.recorded) = (ValkeyClusterStatus::default(), RecordedState::default());
    assert_eq!(c.after(&[]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn paused_cluster_opens_on_resume() {
    let mut c = restoring_cluster("restore backup");
    assert_eq!(c.after(&["backup off", "spec paused=true", SUCCEEDED]), NO_STEPS);
    assert_closed(&c);
    assert_eq!(c.after(&["spec paused=false"]), [STOP]);
    assert_open(&c, ALL_NODES);
}

#[test]
fn cancelled_import_resets_mode_on_returning_node() {
    let mut c =
        SimulatedCluster::new(&["cluster 1x0 fresh", "restore import", "node 0-0 config.import-mode=no"]);
    let import_mode = |c: &SimulatedCluster| {
        c.snapshot.valkey.nodes.values().find_map(Observed::reported).unwrap().config["import-mode"].clone()
    };
    c.pass();
    assert_eq!(import_mode(&c), "yes");
    let nodes = c.snapshot.valkey.nodes.clone();
    c.after(&["restore off", "node 0-0 silent=Timeout"]);
    c.snapshot.valkey.nodes = nodes;
    c.after(&[]);
    assert_eq!((import_mode(&c).as_str(), c.nodes_open_to("default").as_str()), ("no", "n0-0"));
}

#[test]
fn import_follows_until_cutover() {
    let import_mode = |c: &SimulatedCluster| -> Vec<String> {
        let nodes = c.snapshot.valkey.nodes.values().filter_map(Observed::reported);
        nodes.map(|node| node.config["import-mode"].clone()).collect()
    };
    let mut c = restoring_cluster("restore follow");
    assert_eq!(c.after(&["backup off", "transfer restore following"]), NO_STEPS);
    assert_eq!(c.status.restore.as_ref().unwrap().lag_bytes, Some(7));
    assert_eq!(import_mode(&c), ["yes"; 6]);
    assert_eq!(c.after(&["restore import"]), ["cut over"]);
    assert_closed(&c);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_open(&c, ALL_NODES);
    assert_eq!(import_mode(&c), ["no"; 6]);
}

#[test]
fn cancelling_cutover_does_not_resync() {
    let mut c = restoring_cluster("restore follow");
    c.after(&["backup off", "transfer restore silent"]);
    let restore = c.status.restore.clone().unwrap();
    assert_eq!((restore.lag_bytes, restore.progress.as_deref()), (None, Some("Following, lag unknown")));
    assert!(restore.import.unwrap().source_problem.is_some());
    assert_eq!(c.after(&["restore import"]), ["cut over"]);
    c.after(&["transfer restore silent"]);
    assert!(
        c.status.message.contains("the cutover is on hold because the source does not reply"),
        "{}",
        c.status.message
    );
    assert_eq!(c.after(&["restore follow"]), ["call off the cut-over"]);
    assert_eq!(c.after(&["restore force"]), ["force the cut-over"]);
    assert_closed(&c);
}

#[test]
fn new_import_pod_resumes_checks_and_counters() {
    let mut c = restoring_cluster("restore follow");
    c.after(&["backup off", "transfer restore following"]);
    c.after(&["restore import"]);
    c.restart_operator();
    assert_eq!(c.after(&["transfer restore absent"]), [START]);
    assert!(c.snapshot.kubernetes.transfers.restore.as_ref().unwrap().checks_cut_over());
    c.after(&["transfer restore following"]);
    assert_eq!(c.status.restore.clone().unwrap().import.unwrap().source_replicas["old:6379"], 2);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_eq!(c.status.last_restore.unwrap().readiness.unwrap().cross_slot_commands, 2);
}

#[test]
fn following_import_restarts_if_pod_exits() {
    let mut c = restoring_cluster("restore follow");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn rotation_keeps_restore_pod_password() {
    let mut c = restoring_cluster("restore follow");
    assert_eq!(c.after(&["passwords new"]), NO_STEPS);
    for node in c.snapshot.valkey.nodes.values().filter_map(Observed::reported) {
        let line = &node.users.as_ref().unwrap()["_restore"];
        assert!(line.contains("#transfer-old") && line.contains("#transfer-new"), "{line}");
    }
}

#[test]
fn applies_requested_layout_before_retrying() {
    let mut c = restoring_cluster("restore backup");
    c.change(&["all nodes keys=0"]);
    assert_eq!(c.after(&["backup off", "transfer restore needs=10922-16383/0-99/100-10921"]), [STOP]);
    c.restart_operator();
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_closed(&c);
    assert_eq!(c.condition("Degraded"), "");
    let layout = &c.status.restore.as_ref().unwrap().layout;
    let slots: Vec<&str> = layout.iter().map(|entry| entry.slots.as_str()).collect();
    assert_eq!(
        slots,
        ["0-99", "100-10921", "10922-16383"],
        "each shard should keep as many of its slots as possible"
    );
    assert_eq!(c.after(&["node 0-0 primary=0-99", "node 1-0 primary=100-10921", "known"]), [START]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_eq!((c.status.restore.is_none(), c.nodes_open_to("default").as_str()), (true, ALL_NODES));
}

/// Returns a cluster without replicas that has a backup, and refills lost shards.
fn with_refill() -> SimulatedCluster {
    let mut c = SimulatedCluster::new(&["cluster 3x0 healthy", "backup refill"]);
    c.after(&["transfer backup succeeded"]);
    c
}

/// Replaces the only member of a shard with an empty one at the next index.
pub(crate) fn lose_shard(c: &mut SimulatedCluster, shard: u16, index: u16) {
    let (old, new) = (format!("{shard}-{index}"), format!("{shard}-{}", index + 1));
    c.change(&[&format!("dead {old} Refused"), &format!("pod {old} absent"), &format!("pod {new} fresh")]);
    c.change(&[&format!("node {new} admitted=true"), &format!("pod {new} leads=true"), "known"]);
}

#[test]
fn refills_only_lost_shard_before_next_backup() {
    let mut c = with_refill();
    for index in 0..2 {
        lose_shard(&mut c, 1, index);
        assert_eq!(c.after(&[&format!("backup request={index}")]), [START_REFILL]);
        assert_eq!(c.nodes_open_to("default"), "n0-0 n2-0");
        assert_eq!(c.nodes_open_to("_restore"), format!("n1-{}", index + 1));
        assert!(!c.is_ready() && c.condition("Degraded").contains("Refilling"), "{:?}", c.status);
        assert_eq!(c.after(&[SUCCEEDED]), [STOP, "start backup of 0-16383"]);
        c.after(&["transfer backup succeeded"]);
        assert_open(&c, &format!("n0-0 n1-{} n2-0", index + 1));
        assert_eq!(c.status.last_loss.as_ref().unwrap().slots, "5461-10921");
    }
}

#[test]
fn refill_includes_newly_added_shard() {
    let mut c = with_refill();
    lose_shard(&mut c, 1, 0);
    c.after(&[]);
    assert_eq!(c.after(&["transfer restore failed"]), [STOP]);
    c.wait(10);
    assert_eq!(c.after(&["spec shards=4"]), [format!("{START_REFILL} for 2 shards")]);
    assert_eq!(c.after(&["transfer restore needs=5461-7999/8000-10921"]), [STOP]);
    c.change(&["pod 3-0 fresh", "node 3-0 admitted=true", "pod 3-0 leads=true", "known"]);
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_eq!(c.nodes_open_to("default"), "n0-0 n2-0");
    let moved = ["node 1-1 primary=8000-10921", "node 3-0 primary=5461-7999 state=ok epoch=100", "known"];
    assert_eq!(c.after(&moved), [START_REFILL]);
    c.after(&[SUCCEEDED]);
    assert_eq!(c.nodes_open_to("default"), "n0-0 n1-1 n2-0 n3-0");
}

#[test]
fn refill_stops_running_backup() {
    let mut c = with_refill();
    c.after(&["backup request=a"]);
    lose_shard(&mut c, 1, 0);
    assert_eq!(c.after(&[]), ["stop backup", START_REFILL]);
}

#[test]
fn second_lost_shard_joins_finishing_refill() {
    let mut c = with_refill();
    lose_shard(&mut c, 1, 0);
    c.after(&[]);
    c.change(&["node 1-1 keys=5", SUCCEEDED]);
    lose_shard(&mut c, 2, 0);
    assert_eq!(c.after(&[]), [STOP, "start restore of 5461-16383"]);
    assert_eq!(c.nodes_open_to("default"), "n0-0");
}

#[test]
fn returning_primary_cancels_refill() {
    let mut c = SimulatedCluster::new(&["cluster 3x1 healthy", "backup refill"]);
    c.after(&["transfer backup succeeded"]);
    let before = (c.snapshot.valkey.clone(), c.snapshot.kubernetes.workers.clone());
    c.change(&["past lost", "dead 1-0 Refused", "worker w2 out-of-service", "node 1-1 keys=0"]);
    c.pass();
    assert_eq!(c.status.restore.as_ref().unwrap().shards, [1]);
    (c.snapshot.valkey, c.snapshot.kubernetes.workers) = before;
    assert_eq!(c.after(&[]), NO_STEPS);
    assert_open(&c, ALL_NODES);
}

#[test]
fn saved_import_mode_does_not_undo_the_operators_value() {
    let mut s = parse_world(&[
        "cluster 1x0 healthy",
        "node 0-0 config.import-mode=no",
        "pod 0-0 before.import-mode=yes",
    ])
    .unwrap();
    s.recorded.was_restored = true;
    let steps: Vec<_> = plan_for(&s).steps.iter().map(|proposal| proposal.step.to_string()).collect();
    assert_eq!(steps, ["note valkey-c-0-0 import-mode is as it was"]);
}
