//! Defines the faults that `pairs` and `random_overlaps` combine, and the events that begin and end
//! each fault.

use crate::sim::run::script::{Action, LinkAction, TargetPod, TransferAction, When};
use crate::sim::ticks;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    None,
    Kill,
    /// The kubelet restarts the container in place.
    RestartInPlace,
    /// A Lua script blocks the node.
    Stall,
    Partition,
    /// The worker's firewall rejects Valkey connections.
    Reject,
    PowerOff,
    /// The worker loses power for good, and its Node is deleted.
    Vanish,
    /// The node has reached `maxclients`, so it accepts no new connections.
    MaxClients,
    NoOperator,
    LeaderExit,
    /// The API server is unreachable.
    NoApi,
    /// The backup storage path changes.
    MoveStorage,
    /// The backup storage is unreachable.
    NoStorage,
    KillJournal,
    /// The backup encryption key is replaced, and the old key is unavailable until the fault ends.
    Key,
    /// The worker receives replication streams more slowly than clients write.
    SlowLink,
    /// The worker drops out again and again, at this interval in seconds.
    Flap(u16),
    /// Two workers cannot reach each other.
    Separation,
}

impl Fault {
    /// The faults of random runs. Adding one would change the meaning of every seed.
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
        Self::MoveStorage,
        Self::Key,
    ];

    /// Whether the fault has a duration, and so may never heal.
    pub(super) fn can_last(self) -> bool {
        use Fault::{NoApi, NoOperator, NoStorage, Partition, PowerOff, Reject, Stall};
        matches!(self, Stall | Partition | Reject | PowerOff | NoOperator | NoApi | NoStorage)
            || matches!(self, Self::SlowLink | Self::Flap(_) | Self::Separation)
    }

    /// Whether the fault only affects a cluster with a continuous backup.
    pub(super) fn needs_backup(self) -> bool {
        matches!(self, Self::MoveStorage | Self::NoStorage | Self::KillJournal | Self::Key)
    }

    /// Returns the fault's events with their ticks. Depending on its kind, it targets `target_pod` or one or two
    /// `workers`. Without a duration in `seconds`, it never heals.
    pub(super) fn events(
        self,
        target_pod: TargetPod,
        workers: &[u16],
        at: i64,
        seconds: Option<i64>,
    ) -> Vec<(i64, Action)> {
        let on_each = |action: fn(u16) -> Action| workers.iter().copied().map(action).collect::<Vec<_>>();
        let transfer = |action| vec![Action::Transfer(action)];
        let links =
            |action: &dyn Fn(u16) -> LinkAction| workers.iter().map(|w| Action::Link(action(*w))).collect();
        let duration = seconds.unwrap_or(FOREVER_SECONDS);
        let (start, end) = match (self, workers) {
            (Self::None, _) => (vec![], vec![]),
            (Self::Kill, _) => (vec![Action::Kill(target_pod)], vec![]),
            (Self::RestartInPlace, _) => (vec![Action::RestartInPlace(target_pod)], vec![]),
            (Self::Stall, _) => (vec![Action::BlockWithScript(target_pod, duration)], vec![]),
            (Self::Partition, [first, second]) => {
                (vec![Action::PartitionTogether(*first, *second)], on_each(Action::Heal))
            }
            (Self::Partition, _) => (on_each(Action::Partition), on_each(Action::Heal)),
            (Self::Reject, _) => (on_each(Action::Reject), on_each(Action::Heal)),
            (Self::PowerOff, _) => (on_each(Action::PowerOff), on_each(Action::Boot)),
            (Self::Vanish, _) => (on_each(Action::Vanish), vec![]),
            (Self::MaxClients, _) => (vec![Action::MaxClients(target_pod, duration)], vec![]),
            (Self::NoOperator, _) => (vec![Action::StopOperator], vec![Action::StartOperator]),
            (Self::LeaderExit, _) => (vec![Action::LeaderExits], vec![]),
            (Self::NoApi, _) => (vec![Action::ApiReachable(false)], vec![Action::ApiReachable(true)]),
            (Self::MoveStorage, _) => (transfer(TransferAction::MoveStorage), vec![]),
            (Self::NoStorage, _) => {
                (transfer(TransferAction::StorageUp(false)), transfer(TransferAction::StorageUp(true)))
            }
            (Self::KillJournal, _) => (transfer(TransferAction::KillJournal), vec![]),
            (Self::Key, _) => (transfer(TransferAction::ReplaceKey), transfer(TransferAction::ReturnKeys)),
            (Self::SlowLink, _) => (links(&LinkAction::Slow), links(&LinkAction::Fast)),
            (Self::Flap(period), _) => (links(&|w| LinkAction::Flap(w, period)), links(&LinkAction::Steady)),
            (Self::Separation, [first, second]) => (
                vec![Action::Link(LinkAction::Separate(*first, *second))],
                vec![Action::Link(LinkAction::Rejoin(*first, *second))],
            ),
            (Self::Separation, _) => unreachable!("a separation should have two workers"),
        };
        let mut events: Vec<_> = start.into_iter().map(|action| (at, action)).collect();
        if let Some(seconds) = seconds {
            events.extend(end.into_iter().map(|action| (at + ticks(seconds * 1000), action)));
        }
        events
    }
}

/// A duration that outlasts every run.
const FOREVER_SECONDS: i64 = 60_000;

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
