//! What a guard reads from a node, and what it can do to it.

use crate::model::full_sync::FullSyncs;
use crate::model::pacing::ForkSample;

/// The process that runs a guard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    /// The data goes to another node, so the fork continues if the operator is killed.
    Operator,
    /// The backup Pod reads the snapshot itself, so the child exits if the Pod is killed.
    Backup,
}

impl Owner {
    /// Returns after how many seconds without a renewal the dead man's switch aborts the fork.
    pub fn fuse_s(self) -> u64 {
        match self {
            Self::Operator => 5,
            Self::Backup => 3,
        }
    }
}

/// The state of the guarded nodes at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    /// The writes of the primary, and the memory of the node that forks.
    pub sample: ForkSample,
    /// The full syncs of the node that forks.
    pub syncs: FullSyncs,
    /// Bytes that it has sent to replicas and readers of snapshots so far.
    pub sent: u64,
    /// Whether the node whose writers are paced is still a primary.
    pub is_primary: bool,
    /// Remaining time of its pause, in milliseconds. Valkey 8.0 does not report it.
    pub paused_ms: u64,
    /// Whether a slot migration from it runs or is queued; only read if the guard asks for it.
    pub is_exporting: bool,
    /// Bytes that its paused clients have sent; only read if the guard asks for it.
    pub queued: u64,
}

/// One effect of a guard. Times are in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Waits.
    Sleep(u64),
    /// Pauses the writers. A longer pause that is in force stays.
    Pause(u64),
    /// Lifts the pause.
    Lift,
    /// Admits the writers for a time, and pauses them again. They stay free if the connection
    /// closes meanwhile.
    Admit {
        /// The admission.
        admit_ms: u64,
        /// The pause after it.
        pause_ms: u64,
    },
    /// Executes the writes that are waiting, and pauses for this time. The node does both in one
    /// go, so it is never left with free writers.
    AdmitBatch(u64),
    /// Records on the node that its pause belongs to a guard, or removes the record.
    Mark(bool),
    /// Lets a full sync fork, or makes it wait.
    AllowSync(bool),
    /// Arms a new dead man's switch on the node that forks, and then disarms the previous one.
    Arm,
    /// Disarms the dead man's switch.
    Disarm,
    /// Disconnects the fork's receivers and cancels slot migrations, so that the node terminates its child.
    EndCopy,
    /// Reports that the order is in force.
    Confirm,
}
