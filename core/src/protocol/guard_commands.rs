//! The commands that carry out the actions of a [guard](crate::model::fork_guard), and the reading
//! that it decides from. All were measured on Valkey 8.0.1, 8.1.1 and 9.1.2.

use super::Info;
use crate::model::fork_guard::{CHILD_EXIT_MS, Owner, Reading};
use crate::model::slots::{Slots, slot_of};
use crate::model::valkey_config::{COMPRESSION, GUARD_MARK, GUARDED, SYNC_DELAY, SYNCS_WAIT};

/// Commands that are sent together, each as its words.
pub type Burst = Vec<Vec<String>>;

/// The sections of `INFO` that a [`Reading`] is made from.
pub const SECTIONS: [&str; 6] = ["clients", "cpu", "memory", "persistence", "replication", "stats"];

/// The field of `INFO` with [`Reading::sent`].
pub const SENT: &str = "total_net_repl_output_bytes";

/// Start of the names of the keys that the dead man's switch of a replica waits for. None exists.
const SWITCH_KEYS: &str = "valkey-operator:switch:";

/// Followed by a timeout in milliseconds, blocks this connection for that long: no node has a million
/// replicas.
const WAIT: &str = "WAIT 1000000";

/// Returns the reading of a primary that forks itself. `at_ms` is the time of the reply.
pub fn reading_of(primary: &Info, at_ms: u64) -> Reading {
    Reading {
        sample: primary.fork_sample(at_ms),
        syncs: primary.full_syncs(),
        sent: primary.count(SENT),
        is_primary: primary.get("role") == Some("master"),
        paused_ms: primary.count("paused_timeout_milliseconds"),
        ..Reading::default()
    }
}

/// Pauses writes for this many milliseconds. Reads go on, and a longer pause stays.
pub fn pause(ms: u64) -> Burst {
    burst(&format!("CLIENT PAUSE {ms} WRITE"))
}

/// Lifts the pause. The pauses of a hand-over and of a slot migration are not affected.
pub fn lift() -> Burst {
    burst("CLIENT UNPAUSE")
}

/// Admits writes for `admit_ms` and 1 to 2 ms more, and then pauses them. The node times the
/// admission itself, so it does not grow if the guard or the network is slow. `WAIT` fails on a node
/// that has become a replica.
pub fn admit(admit_ms: u64, pause_ms: u64) -> Burst {
    [lift(), burst(&format!("{WAIT} {}", admit_ms.max(1))), pause(pause_ms)].concat()
}

/// Lets a full sync fork, or makes it wait.
pub fn allow_sync(allows: bool) -> Burst {
    burst(&format!("CONFIG SET {COMPRESSION} no {SYNC_DELAY} {}", if allows { "0" } else { SYNCS_WAIT }))
}

/// Records that the node's pause belongs to a guard, or removes the record.
pub fn mark(is_guarded: bool) -> Burst {
    burst(&format!("CONFIG SET {GUARD_MARK} {}", if is_guarded { GUARDED } else { "0" }))
}

/// Returns the operator's dead man's switch: it aborts the fork and unpauses writes, unless its
/// connection is closed in time. Replicas that are in sync reconnect while writes are paused.
pub fn operator_switch() -> Burst {
    let end_copy =
        burst(&format!("CLIENT KILL TYPE replica; CLUSTER CANCELSLOTMIGRATIONS; {WAIT} {CHILD_EXIT_MS}"));
    [fuse(Owner::Operator, None), pause(2 * CHILD_EXIT_MS), allow_sync(false), end_copy, lift()].concat()
}

/// Returns the dead man's switch of a backup that reads as this user. The pause then runs out. A
/// replica refuses `WAIT`, and waits for a `key` of its shard instead.
pub fn backup_switch(user: &str, key: Option<&str>) -> Burst {
    [fuse(Owner::Backup, key), allow_sync(false), burst(&format!("CLIENT KILL TYPE replica USER {user}"))]
        .concat()
}

/// Returns the countdown of a dead man's switch. It waits one second at a time, so that a long stall
/// of the node uses up only one of them.
fn fuse(owner: Owner, key: Option<&str>) -> Burst {
    let mut commands = if key.is_some() { burst("READONLY") } else { Burst::new() };
    for _ in 0..owner.fuse_s() {
        commands.extend(wait(1000, key));
    }
    commands
}

/// Blocks the connection for this many milliseconds; on a replica, by waiting for `key`.
pub(super) fn wait(ms: u64, key: Option<&str>) -> Burst {
    match key {
        Some(key) => burst(&format!("XREAD BLOCK {ms} STREAMS {key} $")),
        None => burst(&format!("{WAIT} {ms}")),
    }
}

/// Returns a key for a replica to wait for that is in one of these slots.
pub fn switch_key_in(slots: &Slots) -> Option<String> {
    let mut keys = (0..1_000_000).map(|number| format!("{SWITCH_KEYS}{number}"));
    keys.find(|key| slots.contains(slot_of(key.as_bytes())))
}

pub(super) fn burst(commands: &str) -> Burst {
    commands.split(';').map(|command| command.split_whitespace().map(str::to_owned).collect()).collect()
}
