//! Defines the temporary faults that `pairs` and `random_overlaps` combine, and the events that begin and end
//! each fault.

use crate::sim::run::script::{Action, TargetPod, TransferAction, When};
use crate::sim::ticks;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Kill,
    /// A Lua script blocks the node.
    Stall,
    Partition,
    /// The worker's firewall rejects Valkey connections.
    Reject,
    PowerOff,
    /// The node has reached `maxclients`, so it accepts no new connections.
    MaxClients,
    NoOperator,
    LeaderExit,
    /// The API server is unreachable.
    NoApi,
    /// The backup storage path changes.
    Storage,
    /// The backup encryption key is replaced, and the old key is unavailable until the fault ends.
    Key,
}

impl Fault {
    pub(super) const ALL: [Self; 11] = [
        Self::Kill,
        Self::Stall,
        Self::Partition,
        Self::Reject,
        Self::PowerOff,
        Self::MaxClients,
        Self::NoOperator,
        Self::LeaderExit,
        Self::NoApi,
        Self::Storage,
        Self::Key,
    ];

    /// Returns the fault's events with their ticks. Depending on its kind, it targets `target_pod` or
    /// `worker`.
    pub(super) fn events(
        self,
        target_pod: TargetPod,
        worker: u16,
        at: i64,
        seconds: i64,
    ) -> Vec<(i64, Action)> {
        let end = at + ticks(seconds * 1000);
        match self {
            Self::Kill => vec![(at, Action::Kill(target_pod))],
            Self::Stall => vec![(at, Action::BlockWithScript(target_pod, seconds))],
            Self::Partition => vec![(at, Action::Partition(worker)), (end, Action::Heal(worker))],
            Self::Reject => vec![(at, Action::Reject(worker)), (end, Action::Heal(worker))],
            Self::PowerOff => vec![(at, Action::PowerOff(worker)), (end, Action::Boot(worker))],
            Self::MaxClients => vec![(at, Action::MaxClients(target_pod, seconds))],
            Self::NoOperator => vec![(at, Action::StopOperator), (end, Action::StartOperator)],
            Self::LeaderExit => vec![(at, Action::LeaderExits)],
            Self::NoApi => vec![(at, Action::ApiReachable(false)), (end, Action::ApiReachable(true))],
            Self::Storage => vec![(at, Action::Transfer(TransferAction::MoveStorage))],
            Self::Key => vec![
                (at, Action::Transfer(TransferAction::ReplaceKey)),
                (end, Action::Transfer(TransferAction::ReturnKeys)),
            ],
        }
    }
}

/// Returns the actions that clear any remaining faults in a three-worker cluster.
pub(super) fn cleanup() -> Vec<Action> {
    let mut actions =
        vec![Action::ApiReachable(true), Action::StartOperator, Action::Transfer(TransferAction::ReturnKeys)];
    for worker in 1..=3 {
        actions.extend([Action::Heal(worker), Action::Boot(worker), Action::Capacity(worker, 100)]);
    }
    actions.push(Action::Operators(1));
    actions
}

/// Sorts events by tick, and appends [`cleanup`] at the given tick.
pub(super) fn sorted_with_cleanup(mut events: Vec<(i64, Action)>, cleanup_at: i64) -> Vec<(When, Action)> {
    events.sort_by_key(|(tick, _)| *tick);
    events.extend(cleanup().into_iter().map(|action| (cleanup_at, action)));
    events.into_iter().map(|(tick, action)| (When::At(tick), action)).collect()
}
