//! Inputs (readings) and outputs (actions) of the [fork guard](super).

use crate::model::full_sync::FullSyncs;
use crate::model::pacing::ForkSample;

/// The process that runs a guard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    /// The operator. The fork sends its data to another node, so it continues if the operator is killed.
    Operator,
    /// The backup Pod. It reads the snapshot itself, so the forked child exits if the Pod is killed.
    Backup,
}

impl Owner {
    /// Returns the timeout of the dead man's switch, in seconds. The switch is a blocked connection with queued
    /// commands that abort the fork, unless the guard replaces it in time.
    pub fn switch_timeout_s(self) -> u64 {
        match self {
            Self::Operator => 5,
            Self::Backup => 3,
        }
    }
}

/// The state of the guarded nodes at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    /// The primary's write counters and the forking node's memory usage.
    pub sample: ForkSample,
    /// The forking node's full syncs.
    pub syncs: FullSyncs,
    /// Total bytes that the forking node has sent to replicas and snapshot readers.
    pub sent: u64,
    /// Whether the throttled node is still a primary.
    pub is_primary: bool,
    /// Time left in the write pause, in milliseconds. Valkey 8.0 does not report it.
    pub paused_ms: u64,
    /// Whether an outgoing slot migration is running or queued. Only read if the guard needs it.
    pub is_exporting: bool,
    /// Bytes queued by paused clients. Only read if the guard needs it.
    pub queued: u64,
}

/// An action that the caller executes for the guard. Durations are in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Waits.
    Sleep(u64),
    /// Pauses writes. Does not shorten an existing pause.
    Pause(u64),
    /// Lifts the pause.
    Lift,
    /// Unpauses writes briefly, then pauses them again. They stay unpaused if the connection closes in
    /// between.
    Admit {
        /// How long writes are unpaused.
        admit_ms: u64,
        /// The length of the pause that follows.
        pause_ms: u64,
    },
    /// Executes the queued writes, then pauses for this long. The node does both atomically, so writes
    /// are never left unpaused.
    AdmitBatch(u64),
    /// Sets or clears a marker on the node that tells the next operator that the write pause is a guard's and may
    /// be taken over.
    Mark(bool),
    /// Allows or postpones the fork for a full sync.
    AllowSync(bool),
    /// Arms a new dead man's switch on the node that forks, and then disarms the previous one.
    Arm,
    /// Disarms the dead man's switch.
    Disarm,
    /// Disconnects the fork's receivers and cancels slot migrations, so that the node terminates its child.
    AbortFork,
    /// Reports that the guard's latest [`GuardRequest`](super::GuardRequest) has taken effect.
    Confirm,
}
