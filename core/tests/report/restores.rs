//! Tests restores, imports and refills over several reconciliation passes. Shards stay closed until
//! they are fully loaded, and shards with live data are never closed.

use testkit::plan_world::parse_world;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::{Observed, RecordedState};

use super::passes::Passes;

const START: &str = "start restore of 0-16383";
const REFILL: &str = "start restore of 5461-10921";
const STOP: &str = "stop restore";
const NOTHING: [&str; 0] = [];
const SUCCEEDED: &str = "transfer restore succeeded";
const ALL: &str = "n0-0 n0-1 n1-0 n1-1 n2-0 n2-1";
/// Shard 1 fails over to its replica.
const FAILOVER: [&str; 3] = ["pod 1-0 absent", "node 1-1 primary=5461-10921 epoch=9", "known"];

/// Returns a new cluster with this `spec.restore`, whose restore Pod has just started.
fn loading(restore: &str) -> Passes {
    let mut c = Passes::new(&["cluster 3x1 fresh", restore, "backup"]);
    assert!(c.status.restore.is_some() && !c.status.formed, "the record comes first");
    assert_eq!(c.after(&[]), NOTHING);
    assert!(c.status.formed);
    assert_closed(&c);
    let mut formed = parse_world(&["cluster 3x1 healthy", "all nodes keys=0", "all pods gate=none"]).unwrap();
    for (uid, seen) in &mut formed.valkey.nodes {
        let Observed::Reported(node) = seen else { continue };
        let before = c.snapshot.valkey.nodes[uid].reported().unwrap();
        node.users.clone_from(&before.users);
    }
    (c.snapshot.valkey.nodes, c.snapshot.kubernetes) = (formed.valkey.nodes, formed.kubernetes);
    assert_eq!(c.after(&["all nodes config.import-mode=no"]), [START]);
    c.change(&["all nodes keys=5"]);
    c
}

#[track_caller]
fn assert_closed(c: &Passes) {
    assert!(!c.is_ready() && c.status.restore.is_some(), "{:?}", c.status);
    assert_eq!(c.nodes_open_to("default"), "");
    assert!(c.snapshot.kubernetes.pods.values().all(|pod| pod.gate != Some(true)));
}

#[track_caller]
fn assert_open(c: &Passes, nodes: &str) {
    assert!(c.is_ready() && c.status.restore.is_none(), "{:?}", c.status);
    assert_eq!((c.nodes_open_to("default").as_str(), c.nodes_open_to("_restore").as_str()), (nodes, ""));
}

fn restored() -> Passes {
    let mut c = loading("restore backup");
    assert_eq!(c.after(&["backup off", SUCCEEDED]), [STOP]);
    c
}

#[test]
fn a_new_cluster_is_closed_and_makes_no_backup_until_its_pod_has_succeeded() {
    let mut c = loading("restore backup");
    c.wait(86_400);
    assert_eq!(c.after(&["transfer restore copying"]), NOTHING);
    assert_closed(&c);
    assert_eq!(c.status.operation.as_ref().unwrap().progress, "Copying 5/30 keys");
    assert_eq!(c.condition("Degraded"), "");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, "start backup of 0-16383"]);
    assert_open(&c, ALL);
    assert_eq!((c.status.last_restore.as_ref().unwrap().keys, c.count_events("RestoreCompleted")), (30, 1));
}

#[test]
fn users_get_keys_only_after_the_restore_has_lost_its_own() {
    let mut c = loading("restore backup");
    c.change(&[SUCCEEDED]);
    let mut next = || {
        c.pass();
        (c.nodes_open_to("_restore") == ALL, c.nodes_open_to("default") == ALL, c.is_ready())
    };
    assert_eq!([next(), next(), next()], [(true, false, false), (false, false, false), (false, true, false)]);
}

#[test]
fn a_failed_restore_is_named_and_repeated_and_never_opens_the_cluster() {
    let mut c = loading("restore backup");
    for _ in 0..3 {
        assert_eq!(c.after(&["transfer restore failed"]), [STOP]);
        assert_eq!(c.condition("Ready"), "False RestoreFailed: it says why");
        c.wait(600);
        assert_eq!(c.after(&[]), [START]);
        assert_closed(&c);
    }
    c.after(&[SUCCEEDED]);
    assert_open(&c, ALL);
}

#[test]
fn a_deleted_pod_begins_again() {
    let mut c = loading("restore backup");
    assert_eq!(c.after(&["transfer restore terminating", "transfer restore failed"]), NOTHING);
    assert_eq!(c.after(&["transfer restore absent"]), [START]);
    assert_closed(&c);
}

#[test]
fn a_new_operator_keeps_the_pod_and_opens_the_cluster_after_it() {
    let mut c = loading("restore backup");
    c.restart_operator();
    assert_eq!(c.after(&[]), NOTHING);
    assert_closed(&c);
    c.restart_operator();
    assert_eq!(c.after(&["backup off", SUCCEEDED]), [STOP]);
    assert_open(&c, ALL);
}

#[test]
fn a_result_counts_only_for_the_primaries_that_were_loaded() {
    let mut c = loading("restore backup");
    assert_eq!(c.after(&[SUCCEEDED, "node 1-0 silent=Timeout"]), NOTHING);
    assert_closed(&c);
    assert_eq!(c.after(&FAILOVER), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn a_shard_that_is_lost_during_a_restore_stays_closed_and_all_is_loaded_again() {
    let mut c = loading("restore backup");
    c.change(&[SUCCEEDED, "dead 1-0 Refused", "dead 1-1 Refused", "pod 1-0 absent", "pod 1-1 absent"]);
    assert_eq!(c.after(&["pod 1-2 fresh", "node 1-2 admitted=true", "known"]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn a_result_does_not_count_for_another_source() {
    let mut c = loading("restore backup");
    assert_eq!(c.after(&[SUCCEEDED, "restore import"]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn removing_the_field_opens_the_cluster_with_a_warning() {
    let mut c = loading("restore backup");
    assert_eq!(c.after(&["backup off", "restore off"]), [STOP]);
    assert_open(&c, ALL);
    assert!(c.status.last_restore.as_ref().unwrap().warning.is_some());
    assert_eq!(c.count_events("RestoreIncomplete"), 1);
    c.after(&["restore backup"]);
    assert!(c.condition("RestoreIgnored").starts_with("True"), "the field does not continue the restore");
}

#[test]
fn the_field_changes_nothing_in_a_running_cluster() {
    for is_named in [true, false] {
        let mut c = if is_named { Passes::new(&["cluster 3x1 healthy"]) } else { restored() };
        for line in ["restore backup", "restore follow"] {
            c.change(&[line]);
            assert_eq!((c.pass(), c.pass()), (vec![], vec![]));
            assert_open(&c, ALL);
            assert_eq!(c.condition("RestoreIgnored").starts_with("True"), is_named);
        }
    }
}

#[test]
fn an_outdated_record_does_not_close_a_cluster_again() {
    let mut c = loading("restore backup");
    let outdated = (c.status.clone(), c.snapshot.recorded.clone());
    c.after(&["backup off", SUCCEEDED]);
    (c.status, c.snapshot.recorded) = outdated;
    assert_eq!(c.after(&[]), NOTHING);
    assert_open(&c, ALL);
}

#[test]
fn an_erased_status_does_not_make_a_cluster_with_keys_a_new_one() {
    for is_silent_at_first in [false, true] {
        let mut c = restored();
        (c.status, c.snapshot.recorded) = (ValkeyClusterStatus::default(), RecordedState::default());
        if is_silent_at_first {
            let nodes = c.snapshot.valkey.nodes.clone();
            c.after(&["all nodes silent=Timeout"]);
            c.snapshot.valkey.nodes = nodes;
        }
        assert_eq!(c.after(&[]), NOTHING);
        assert_open(&c, ALL);
    }
}

#[test]
fn an_erased_status_does_not_open_a_cluster_that_is_being_loaded() {
    let mut c = loading("restore backup");
    (c.status, c.snapshot.recorded) = (ValkeyClusterStatus::default(), RecordedState::default());
    assert_eq!(c.after(&[]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn a_paused_cluster_opens_when_it_is_resumed() {
    let mut c = loading("restore backup");
    assert_eq!(c.after(&["backup off", "spec paused=true", SUCCEEDED]), NOTHING);
    assert_closed(&c);
    assert_eq!(c.after(&["spec paused=false"]), [STOP]);
    assert_open(&c, ALL);
}

#[test]
fn keys_expire_on_a_node_that_was_silent_when_an_import_was_taken_back() {
    let mut c = Passes::new(&["cluster 1x0 fresh", "restore import", "node 0-0 config.import-mode=no"]);
    let import_mode = |c: &Passes| {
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
fn an_import_follows_until_the_cut_over() {
    let import_mode = |c: &Passes| -> Vec<String> {
        let nodes = c.snapshot.valkey.nodes.values().filter_map(Observed::reported);
        nodes.map(|node| node.config["import-mode"].clone()).collect()
    };
    let mut c = loading("restore follow");
    assert_eq!(c.after(&["backup off", "transfer restore following"]), NOTHING);
    assert_eq!(c.status.restore.as_ref().unwrap().lag_bytes, Some(7));
    assert_eq!(import_mode(&c), ["yes"; 6]);
    assert_eq!(c.after(&["restore import"]), ["cut over"]);
    assert_closed(&c);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_open(&c, ALL);
    assert_eq!(import_mode(&c), ["no"; 6]);
}

#[test]
fn a_refused_cut_over_is_called_off_without_a_new_copy() {
    let mut c = loading("restore follow");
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
fn the_next_pod_of_an_import_checks_the_cut_over_and_goes_on_counting() {
    let mut c = loading("restore follow");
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
fn an_import_that_is_to_follow_begins_again_when_its_pod_has_ended() {
    let mut c = loading("restore follow");
    assert_eq!(c.after(&[SUCCEEDED]), [STOP, START]);
    assert_closed(&c);
}

#[test]
fn a_running_pod_keeps_its_password_in_a_rotation() {
    let mut c = loading("restore follow");
    assert_eq!(c.after(&["passwords new"]), NOTHING);
    for node in c.snapshot.valkey.nodes.values().filter_map(Observed::reported) {
        let line = &node.users.as_ref().unwrap()["_restore"];
        assert!(line.contains("#transfer-old") && line.contains("#transfer-new"), "{line}");
    }
}

#[test]
fn the_layout_that_a_pod_asks_for_is_reached_before_the_next_one_starts() {
    let mut c = loading("restore backup");
    c.change(&["all nodes keys=0"]);
    assert_eq!(c.after(&["backup off", "transfer restore needs=10922-16383/0-99/100-10921"]), [STOP]);
    c.restart_operator();
    assert_eq!(c.after(&[]), NOTHING);
    assert_closed(&c);
    assert_eq!(c.condition("Degraded"), "");
    let layout = &c.status.restore.as_ref().unwrap().layout;
    let slots: Vec<&str> = layout.iter().map(|entry| entry.slots.as_str()).collect();
    assert_eq!(slots, ["0-99", "100-10921", "10922-16383"], "each shard keeps most of its slots");
    assert_eq!(c.after(&["node 0-0 primary=0-99", "node 1-0 primary=100-10921", "known"]), [START]);
    assert_eq!(c.after(&[SUCCEEDED]), [STOP]);
    assert_eq!((c.status.restore.is_none(), c.nodes_open_to("default").as_str()), (true, ALL));
}

/// Returns a cluster without replicas that has a backup, and refills lost shards.
fn with_refill() -> Passes {
    let mut c = Passes::new(&["cluster 3x0 healthy", "backup refill"]);
    c.after(&["transfer backup succeeded"]);
    c
}

/// Replaces the only member of a shard with an empty one.
pub(crate) fn lose(c: &mut Passes, shard: u16, index: u16) {
    let (old, new) = (format!("{shard}-{index}"), format!("{shard}-{}", index + 1));
    c.change(&[&format!("dead {old} Refused"), &format!("pod {old} absent"), &format!("pod {new} fresh")]);
    c.change(&[&format!("node {new} admitted=true"), &format!("pod {new} leads=true"), "known"]);
}

#[test]
fn a_lost_shard_alone_is_closed_and_refilled_each_time_and_no_backup_sees_it_empty() {
    let mut c = with_refill();
    for index in 0..2 {
        lose(&mut c, 1, index);
        assert_eq!(c.after(&[&format!("backup request={index}")]), [REFILL]);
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
fn a_shard_that_is_added_after_a_failed_refill_is_loaded_too() {
    let mut c = with_refill();
    lose(&mut c, 1, 0);
    c.after(&[]);
    assert_eq!(c.after(&["transfer restore failed"]), [STOP]);
    c.wait(10);
    assert_eq!(c.after(&["spec shards=4"]), [format!("{REFILL} for 2 shards")]);
    assert_eq!(c.after(&["transfer restore needs=5461-7999/8000-10921"]), [STOP]);
    c.change(&["pod 3-0 fresh", "node 3-0 admitted=true", "pod 3-0 leads=true", "known"]);
    assert_eq!(c.after(&[]), NOTHING);
    assert_eq!(c.nodes_open_to("default"), "n0-0 n2-0");
    let moved = ["node 1-1 primary=8000-10921", "node 3-0 primary=5461-7999 state=ok epoch=100", "known"];
    assert_eq!(c.after(&moved), [REFILL]);
    c.after(&[SUCCEEDED]);
    assert_eq!(c.nodes_open_to("default"), "n0-0 n1-1 n2-0 n3-0");
}

#[test]
fn a_running_backup_is_stopped_before_a_refill() {
    let mut c = with_refill();
    c.after(&["backup request=a"]);
    lose(&mut c, 1, 0);
    assert_eq!(c.after(&[]), ["stop backup", REFILL]);
}

#[test]
fn a_second_lost_shard_joins_the_refill_even_as_that_ends() {
    let mut c = with_refill();
    lose(&mut c, 1, 0);
    c.after(&[]);
    c.change(&["node 1-1 keys=5", SUCCEEDED]);
    lose(&mut c, 2, 0);
    assert_eq!(c.after(&[]), [STOP, "start restore of 5461-16383"]);
    assert_eq!(c.nodes_open_to("default"), "n0-0");
}

#[test]
fn a_primary_that_comes_back_with_its_keys_is_not_refilled() {
    let mut c = Passes::new(&["cluster 3x1 healthy", "backup refill"]);
    c.after(&["transfer backup succeeded"]);
    let before = c.snapshot.valkey.clone();
    c.change(&["past lost", "dead 1-0 Refused", "node 1-1 keys=0"]);
    c.pass();
    assert_eq!(c.status.restore.as_ref().unwrap().shards, [1]);
    c.snapshot.valkey = before;
    assert_eq!(c.after(&[]), NOTHING);
    assert_open(&c, ALL);
}
