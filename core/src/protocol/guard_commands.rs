//! Valkey commands and `INFO` readings for the [fork guard](crate::model::fork_guard). Verified on Valkey 8.0.1, 8.1.1
//! and 9.1.2.

use super::Info;
use crate::model::fork_guard::{CHILD_EXIT_MS, Owner, Reading};
use crate::model::slots::{Slots, slot_of};
use crate::model::valkey_config::{
    COMPRESSION, GUARD_MARKER_SETTING, GUARD_MARKER_VALUE, POSTPONE_SYNCS, SYNC_DELAY,
};

/// A pipeline of commands, each given as a list of arguments.
pub type Pipeline = Vec<Vec<String>>;

/// The `INFO` sections needed for a [`Reading`].
pub const SECTIONS: [&str; 6] = ["clients", "cpu", "memory", "persistence", "replication", "stats"];

/// The `INFO` field for [`Reading::sent`].
pub const SENT_BYTES_FIELD: &str = "total_net_repl_output_bytes";

/// The prefix of the nonexistent keys that a dead man's switch blocks on when it runs on a replica. The switch
/// protects the node if the guard dies: it is a connection that blocks for a while, with commands that abort the
/// fork queued behind it. A working guard closes the connection before those commands run.
const SWITCH_KEY_PREFIX: &str = "valkey-operator:switch:";

/// A sleep on the node: append a timeout in milliseconds. It always blocks for the full timeout, because no node
/// has a million replicas.
const SLEEP_COMMAND: &str = "WAIT 1000000";

/// Builds the guard's input from a primary's `INFO`, for a fork that runs on that primary rather than on a
/// replica. `at_ms` is the time of the reply.
pub fn reading_from_info(primary: &Info, at_ms: u64) -> Reading {
    Reading {
        sample: primary.fork_sample(at_ms),
        syncs: primary.full_syncs(),
        sent: primary.count(SENT_BYTES_FIELD),
        is_primary: primary.get("role") == Some("master"),
        paused_ms: primary.count("paused_timeout_milliseconds"),
        ..Reading::default()
    }
}

/// Pauses writes for this many milliseconds. Reads continue, and an existing pause is never shortened.
pub fn pause(ms: u64) -> Pipeline {
    pipeline(&format!("CLIENT PAUSE {ms} WRITE"))
}

/// Lifts the pause. This does not affect the pauses for planned failovers and slot migrations.
pub fn unpause() -> Pipeline {
    pipeline("CLIENT UNPAUSE")
}

/// Unpauses writes for `admit_ms` (plus 1 to 2 ms), then pauses them again. The node does the timing, so a slow
/// guard or network cannot leave writes unpaused for longer. The `WAIT` used for this fails on a node that has
/// become a replica.
pub fn admit(admit_ms: u64, pause_ms: u64) -> Pipeline {
    [unpause(), pipeline(&format!("{SLEEP_COMMAND} {}", admit_ms.max(1))), pause(pause_ms)].concat()
}

/// Allows or postpones the fork for a full sync. Also disables RDB compression, which can make the child
/// process use as much memory as the dataset.
pub fn allow_sync(allows: bool) -> Pipeline {
    pipeline(&format!(
        "CONFIG SET {COMPRESSION} no {SYNC_DELAY} {}",
        if allows { "0" } else { POSTPONE_SYNCS }
    ))
}

/// Sets or clears the marker in the node's config that attributes its write pause to a guard, so that the next
/// operator process may lift it.
pub fn set_pause_marker(is_guarded: bool) -> Pipeline {
    pipeline(&format!(
        "CONFIG SET {GUARD_MARKER_SETTING} {}",
        if is_guarded { GUARD_MARKER_VALUE } else { "0" }
    ))
}

/// Returns the operator's dead man's switch: it aborts the fork and unpauses writes, unless its connection is
/// closed in time. Aborting disconnects all replicas, so writes stay paused briefly while the in-sync ones
/// reconnect.
pub fn operator_switch() -> Pipeline {
    let abort_fork = pipeline(&format!(
        "CLIENT KILL TYPE replica; CLUSTER CANCELSLOTMIGRATIONS; {SLEEP_COMMAND} {CHILD_EXIT_MS}"
    ));
    [countdown(Owner::Operator, None), pause(2 * CHILD_EXIT_MS), allow_sync(false), abort_fork, unpause()]
        .concat()
}

/// Returns the dead man's switch for a backup that connects as `user`. It aborts the fork and lets the
/// pause expire. Replicas reject `WAIT`, so there it blocks on a `key` in the shard instead.
pub fn backup_switch(user: &str, key: Option<&str>) -> Pipeline {
    [
        countdown(Owner::Backup, key),
        allow_sync(false),
        pipeline(&format!("CLIENT KILL TYPE replica USER {user}")),
    ]
    .concat()
}

/// Returns the countdown for a dead man's switch. It waits one second at a time, so a long stall on the
/// node only consumes one second of the countdown.
fn countdown(owner: Owner, key: Option<&str>) -> Pipeline {
    let mut commands = if key.is_some() { pipeline("READONLY") } else { Pipeline::new() };
    for _ in 0..owner.switch_timeout_s() {
        commands.extend(wait(1000, key));
    }
    commands
}

/// Blocks the connection for this many milliseconds. Replicas reject `WAIT`, so for them pass a nonexistent
/// `key` to block on.
pub(super) fn wait(ms: u64, key: Option<&str>) -> Pipeline {
    match key {
        Some(key) => pipeline(&format!("XREAD BLOCK {ms} STREAMS {key} $")),
        None => pipeline(&format!("{SLEEP_COMMAND} {ms}")),
    }
}

/// Returns a key in one of these slots for a replica to block on.
pub fn switch_key_in(slots: &Slots) -> Option<String> {
    let mut keys = (0..1_000_000).map(|number| format!("{SWITCH_KEY_PREFIX}{number}"));
    keys.find(|key| slots.contains(slot_of(key.as_bytes())))
}

/// Splits text into commands at semicolons, and into arguments at whitespace. Quoting is not supported.
pub(super) fn pipeline(commands: &str) -> Pipeline {
    commands.split(';').map(|command| command.split_whitespace().map(str::to_owned).collect()).collect()
}
