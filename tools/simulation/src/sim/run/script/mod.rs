//! Describes and prints runs: the initial cluster, and the events with their times.
//!
//! ```text
//! cluster 3x1 workers 3 seed 7          # shards x replicas; zones 2; strict-zones;
//!                                       # strict: copies of a shard never share a worker;
//!                                       # brief: sampled observations, as in large clusters;
//!                                       # pod-addresses: instead of stable ones
//! load limit 256 filled 90 values 300   # optional: MiB; percent of maxmemory; bytes; writes 9000:
//!                                       # per second; copy 50: MiB/s; grace 20; cache; old-pods;
//!                                       # skew 20: percent of the data in the first 100 slots
//! at 12.5 kill primary 0                # seconds since the start
//! quiet replicas 2                      # as soon as the operator has been quiet for a while
//! quiet demand 50% on 0 1365            # the share of these slots in all work; or: even
//! quiet balance cpu                     # or traffic, memory, off; report: starts no round
//! quiet back up                         # sets spec.backup with refills, and requests a backup
//! quiet restore into 2                  # creates the cluster again from it, with 2 shards
//! quiet import into 2                   # or from a server, until `stop writers` and `end import`
//! quiet failover safe give-up 20        # or fast, unfenced; give-up: seconds, optional
//! quiet leader on w1 standby on w2      # otherwise the operator runs beside the API server
//! quiet cut w1 with w2                  # both are cut off, and reach each other
//! at 0 follow advice 1                  # from now on, applies the second remedy of each problem
//! round 0.4 restart the operator        # seconds since the last round of balancing began
//! ```

mod parse;
mod transfer_action;

use std::fmt;

use valkey_cluster_operator::model::addresses::Addresses;
use valkey_cluster_operator::model::balance::{BalanceSettings, Measure};
use valkey_cluster_operator::model::failover_settings::FailoverSettings;

pub use self::transfer_action::TransferAction;
use crate::sim::kubernetes::ResizeAnswer;
use crate::sim::state::demand::Demand;
use crate::sim::state::start::Start;

/// The Pod that an event refers to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Who {
    /// The slot owner of a shard.
    Primary(u16),
    /// The first replica of a shard.
    Replica(u16),
    /// The Pod with this shard and index.
    Pod(u16, u16),
}

/// A command of an administrator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// `CLUSTER DELSLOTS` of some slots.
    DeleteSlots,
    /// `FLUSHALL` and `CLUSTER RESET`.
    Reset,
    /// `CONFIG SET`.
    Set(String, String),
    /// `valkey-cli --cluster reshard` of some slots to this shard, which is interrupted.
    Reshard(u16),
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::DeleteSlots => write!(f, "delslots"),
            Command::Reset => write!(f, "reset"),
            Command::Set(key, value) => write!(f, "set {key} {value}"),
            Command::Reshard(to) => write!(f, "reshard to {to}"),
        }
    }
}

/// The words for what `spec.balance` measures.
const MEASURES: [(&str, Measure); 3] =
    [("cpu", Measure::Cpu), ("traffic", Measure::Traffic), ("memory", Measure::Memory)];

/// Returns `spec.balance` with the default tolerance and the shortest window.
pub(crate) fn short_window(by: Measure, is_automatic: bool) -> BalanceSettings {
    BalanceSettings { by, is_automatic, tolerance_percent: 25, window_ms: 10_000 }
}

/// The events of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Sets `spec.shards`.
    Shards(u16),
    /// Sets `spec.replicas`.
    Replicas(u16),
    /// Sets `spec.image`.
    Image(String),
    /// Sets or removes an entry of `spec.config`.
    Config(String, Option<String>),
    /// Sets `spec.networking.addresses`.
    Addresses(Addresses),
    /// Sets `spec.networking.clientMode` to `Standalone`.
    StandaloneClients,
    /// Delays the routes of the client without cluster mode by this many milliseconds.
    LateRoutes(i64),
    /// Deletes the Services of all nodes and of the primary. Their addresses stay taken for this
    /// many milliseconds, as on a busy API server.
    DeleteServices(i64),
    /// Sets `spec.paused`.
    Paused(bool),
    /// Sets `spec.maxDisruptedShards`.
    Disrupted(u16),
    /// Sets `spec.canaryShards`.
    Canary(Option<u16>),
    /// Sets what happens to resizes of the Pods on this worker.
    Resizes(u16, ResizeAnswer),
    /// Sets whether a change of the shards or of the image drops all keys.
    Purge(bool),
    /// Sets `spec.failoverPolicy`.
    Failover(FailoverSettings),
    /// Sets or removes `spec.balance`.
    Balance(Option<BalanceSettings>),
    /// Sets how the work of the clients is spread over the slots.
    Demand(Demand),
    /// Sets how much data the clients of a load write, like `filled` there.
    Fill(u64),
    /// Restarts the first operator between two passes. Its memory is lost.
    RestartOperator,
    /// Stops the running guards of forks for this many seconds. Their connections stay open.
    FreezeGuards(i64),
    /// Lets a key in this slot grow too large to move whenever the slot is opened, or deletes it.
    LargeKey(Option<u16>),
    /// Makes open slots too large to be rolled back.
    LargeSlots,
    /// Makes the API server refuse this many writes of another `status.balance`.
    RefuseLayouts(usize),
    /// Kills the server with SIGKILL.
    Kill(Who),
    /// `kubectl delete pod`.
    Delete(Who),
    /// `kubectl delete pod --force`: the object is removed at once, and the process ends a few
    /// seconds later.
    ForceDelete(Who),
    /// Asks for the eviction of a Pod until the disruption budget allows it.
    Evict(Who),
    /// `kubectl drain`: cordons the worker and evicts its Pods.
    Drain(u16),
    /// Blocks a node for this many seconds with a script, which writes if the node is a primary.
    Script(Who, i64),
    /// Publishes to subscribers of a node that do not read for this many seconds.
    Subscribers(Who, i64),
    /// Closes the replication links of a node, and writes more than its backlog holds.
    Burst(Who),
    /// Sends a command by hand to the primary of a shard, if the cluster is at rest.
    ByHand(u16, Command),
    /// `kubectl cordon`.
    Cordon(u16),
    /// `kubectl uncordon`.
    Uncordon(u16),
    /// Sets how many Pods a worker can hold.
    Capacity(u16, usize),
    /// Sets a `ResourceQuota` with room for this many Pods beyond those that exist, or removes it.
    Quota(Option<usize>),
    /// Cuts the network of the worker; its processes keep running.
    Cut(u16),
    /// Cuts off two workers, which still reach each other.
    CutTogether(u16, u16),
    /// Makes the worker's firewall answer Valkey traffic with resets. It still reaches the API server.
    Reject(u16),
    /// From now on, a client waits in `BLPOP` on every node.
    BlockClients,
    /// Uses up `maxclients` on a node for this many seconds.
    MaxClients(Who, i64),
    /// Stops all operator processes cleanly.
    StopOperator,
    /// Starts them again.
    StartOperator,
    /// Lets the leader release the Lease and exit, as in an upgrade.
    LeaderExits,
    /// Ends a cut, or [`Action::Reject`].
    Heal(u16),
    /// Makes the nodes on this worker unreachable for the operator only. They still reach each
    /// other, and clients reach them.
    Hide(u16),
    /// Ends [`Action::Hide`].
    Show(u16),
    /// Makes the API server reachable (true) or unreachable.
    Api(bool),
    /// Cuts the power of the worker: its processes end, connections to it time out, and no kubelet
    /// reports.
    Power(u16),
    /// Starts the worker again.
    Boot(u16),
    /// Shuts the worker down: the kubelet ends all Pods within a short grace period, without
    /// deleting them.
    Shutdown(u16),
    /// Marks the worker as out of service, as a user does.
    Fence(u16),
    /// Declares all ended processes dead that others still list.
    DeclareDead,
    /// Requests a hand-over by annotation: to the Pod with this name, or in the shard with this
    /// number.
    HandOver(String),
    /// Kills all members of a shard at the same moment.
    KillShard(u16),
    /// Kills the primaries of the first shards, up to this number, at the same moment.
    KillPrimaries(u16),
    /// Kills all processes.
    KillAll,
    /// Sets the number of operators.
    Operators(usize),
    /// Runs the leader on the first of these workers, and a standby on the second.
    PlaceOperators(u16, u16),
    /// Stops the first operator for this many seconds. Its connections stay open.
    FreezeOperator(i64),
    /// Crashes the operator after this many steps of a pass. Its memory is lost.
    Crash(usize),
    /// The age of the observed state in observations, and for how many passes.
    Stale(usize, usize),
    /// The same for the Pods only.
    StalePods(usize, usize),
    /// Refuses this many steps.
    Refuse(usize),
    /// Executes this many steps without a reply.
    Lose(usize),
    /// Makes this many passes take a tick for each step.
    Slow(usize),
    /// Starts a process of another cluster at the next free address.
    Stranger,
    /// Changes the ConfigMap.
    Drift,
    /// Writes a certificate of the first of these CAs, and all of them, into the Secret of the
    /// spec.
    Certificate(String, Vec<String>),
    /// Backs up or restores the cluster, or disturbs that.
    Transfer(TransferAction),
    /// Raises the memory limit of a load to this many MiB.
    Memory(u64),
    /// Adds a worker without a zone.
    AddWorker,
    /// From now on, applies the remedy with this number to each problem that the status shows.
    FollowAdvice(usize),
    /// Drops (true) or allows the connections that the first worker opens to the second.
    OneWayCut(u16, u16, bool),
    /// Requests new passwords for the system users.
    Rotate,
    /// Sets a user in the spec and its permissions, or removes it.
    User(String, Option<String>),
}

impl Script {
    /// Returns the events before those that end all faults.
    pub fn faults(&self) -> &[(When, Action)] {
        &self.events[..self.events.len() - self.peace]
    }
}

impl Action {
    /// Whether a cluster in a round has to stay Ready after it.
    pub(crate) fn keeps_ready(&self) -> bool {
        matches!(
            self,
            Action::Demand(_) | Action::RestartOperator | Action::Crash(_) | Action::RefuseLayouts(_)
        )
    }

    /// Whether it is planned work, which must lose nothing, or the end of a fault.
    pub(crate) fn is_planned(&self) -> bool {
        matches!(
            self,
            Action::Evict(_)
                | Action::Drain(_)
                | Action::Cordon(_)
                | Action::Uncordon(_)
                | Action::Shards(_)
                | Action::Balance(_)
                | Action::Demand(_)
                | Action::LargeKey(_)
                | Action::LargeSlots
                | Action::Replicas(1..)
                | Action::Image(_)
                | Action::Config(..)
                | Action::Disrupted(_)
                | Action::User(..)
                | Action::Rotate
                | Action::Transfer(
                    TransferAction::BackUp | TransferAction::BackUpContinuously | TransferAction::Verify
                )
                | Action::Canary(_)
                | Action::Resizes(..)
                | Action::Memory(_)
                | Action::AddWorker
                | Action::FollowAdvice(_)
                | Action::HandOver(_)
                | Action::Certificate(..)
                | Action::Subscribers(..)
                | Action::Addresses(_)
                | Action::StandaloneClients
                | Action::Paused(_)
                | Action::Operators(_)
                | Action::PlaceOperators(..)
                | Action::Failover(_)
                | Action::Capacity(..)
                | Action::Quota(_)
                | Action::Api(true)
                | Action::Heal(_)
                | Action::Show(_)
                | Action::Boot(_)
        )
    }
}

/// When an event occurs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum When {
    /// At this tick.
    At(i64),
    /// This many ticks after the API server has accepted the layout of the last round.
    Round(i64),
    /// When nothing is left to do.
    Quiet,
}

/// A run as text.
#[derive(Clone, PartialEq, Debug)]
pub struct Script {
    /// The initial state.
    pub start: Start,
    /// The events in their order.
    pub events: Vec<(When, Action)>,
    /// Whether processes are killed only if their shards survive it.
    pub gentle: bool,
    /// Number of events at the end that remove all faults. They are never left out.
    pub(crate) peace: usize,
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Who::Primary(s) => write!(f, "primary {s}"),
            Who::Replica(s) => write!(f, "replica {s}"),
            Who::Pod(s, i) => write!(f, "pod {s}-{i}"),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Shards(n) => write!(f, "shards {n}"),
            Action::Replicas(n) => write!(f, "replicas {n}"),
            Action::Image(name) => write!(f, "image {name}"),
            Action::Config(k, Some(v)) => write!(f, "config {k}={v}"),
            Action::Config(k, None) => write!(f, "config {k}"),
            Action::Addresses(Addresses::Service) => write!(f, "addresses of services"),
            Action::Addresses(Addresses::Pod) => write!(f, "addresses of pods"),
            Action::LateRoutes(ms) => write!(f, "routes are {ms} ms late"),
            Action::StandaloneClients => write!(f, "standalone clients"),
            Action::DeleteServices(0) => write!(f, "delete the services"),
            Action::DeleteServices(ms) => write!(f, "delete the services within {ms} ms"),
            Action::Paused(yes) => write!(f, "paused {yes}"),
            Action::Purge(yes) => write!(f, "purge {yes}"),
            Action::Failover(settings) => {
                let fast = if settings.is_unfenced { "unfenced" } else { "fast" };
                write!(f, "failover {}", if settings.is_safe { "safe" } else { fast })?;
                settings.give_up_after_ms.map_or(Ok(()), |ms| write!(f, " give-up {}", ms / 1000))
            }
            Action::CutTogether(first, second) => write!(f, "cut w{first} with w{second}"),
            Action::PlaceOperators(leader, standby) => write!(f, "leader on w{leader} standby on w{standby}"),
            Action::FreezeOperator(seconds) => write!(f, "freeze the operator for {seconds}"),
            Action::Balance(None) => write!(f, "balance off"),
            Action::Balance(Some(settings)) => {
                let by = MEASURES.iter().find(|(_, by)| *by == settings.by).map_or("", |(word, _)| word);
                write!(f, "balance {by}{}", if settings.is_automatic { "" } else { " report" })
            }
            Action::Demand(demand) => write!(f, "demand {demand}"),
            Action::Fill(percent) => write!(f, "fill {percent}"),
            Action::FreezeGuards(seconds) => write!(f, "freeze guards for {seconds}"),
            Action::LargeKey(Some(slot)) => write!(f, "large key {slot}"),
            Action::LargeSlots => write!(f, "large slots"),
            Action::LargeKey(None) => write!(f, "large key off"),
            Action::RestartOperator => write!(f, "restart the operator"),
            Action::RefuseLayouts(n) => write!(f, "refuse-layouts {n}"),
            Action::Kill(who) => write!(f, "kill {who}"),
            Action::Delete(who) => write!(f, "delete {who}"),
            Action::ForceDelete(who) => write!(f, "force-delete {who}"),
            Action::Evict(who) => write!(f, "evict {who}"),
            Action::Drain(w) => write!(f, "drain w{w}"),
            Action::Script(who, seconds) => write!(f, "script on {who} for {seconds}"),
            Action::Subscribers(who, seconds) => write!(f, "subscribers on {who} for {seconds}"),
            Action::Burst(who) => write!(f, "burst on {who}"),
            Action::ByHand(shard, command) => write!(f, "by hand in shard {shard} {command}"),
            Action::Cordon(w) => write!(f, "cordon w{w}"),
            Action::Uncordon(w) => write!(f, "uncordon w{w}"),
            Action::Capacity(w, n) => write!(f, "capacity w{w} {n}"),
            Action::Quota(Some(spare)) => write!(f, "quota {spare}"),
            Action::Quota(None) => write!(f, "quota off"),
            Action::Cut(w) => write!(f, "cut w{w}"),
            Action::Reject(w) => write!(f, "reject w{w}"),
            Action::BlockClients => write!(f, "clients block"),
            Action::MaxClients(who, seconds) => write!(f, "maxclients on {who} for {seconds}"),
            Action::StopOperator => write!(f, "stop the operator"),
            Action::StartOperator => write!(f, "start the operator"),
            Action::LeaderExits => write!(f, "the leader exits"),
            Action::Transfer(action) => action.fmt(f),
            Action::Heal(w) => write!(f, "heal w{w}"),
            Action::Hide(w) => write!(f, "hide w{w}"),
            Action::Show(w) => write!(f, "show w{w}"),
            Action::Api(back) => write!(f, "api {}", if *back { "back" } else { "away" }),
            Action::Disrupted(n) => write!(f, "max-disrupted {n}"),
            Action::Power(w) => write!(f, "power-off w{w}"),
            Action::Boot(w) => write!(f, "boot w{w}"),
            Action::Shutdown(w) => write!(f, "shut-down w{w}"),
            Action::Fence(w) => write!(f, "out-of-service w{w}"),
            Action::DeclareDead => write!(f, "declare the dead"),
            Action::HandOver(wanted) => write!(f, "hand over {wanted}"),
            Action::KillShard(s) => write!(f, "kill shard {s}"),
            Action::KillPrimaries(n) => write!(f, "kill primaries {n}"),
            Action::KillAll => write!(f, "kill everything"),
            Action::Operators(n) => write!(f, "operators {n}"),
            Action::Crash(n) => write!(f, "crash after {n}"),
            Action::Stale(age, n) => write!(f, "stale {age} for {n}"),
            Action::StalePods(age, n) => write!(f, "stale-pods {age} for {n}"),
            Action::Refuse(n) => write!(f, "refuse {n}"),
            Action::Lose(n) => write!(f, "lose {n}"),
            Action::Slow(n) => write!(f, "slow {n}"),
            Action::Stranger => write!(f, "stranger"),
            Action::Drift => write!(f, "drift"),
            Action::Certificate(leaf, authorities) => {
                write!(f, "certificate {leaf} {}", authorities.join(" "))
            }
            Action::Canary(Some(n)) => write!(f, "canary {n}"),
            Action::Canary(None) => write!(f, "canary off"),
            Action::Resizes(w, answer) => write!(f, "resizes {w} {answer:?}"),
            Action::Memory(mib) => write!(f, "memory {mib}"),
            Action::AddWorker => write!(f, "add a worker"),
            Action::FollowAdvice(choice) => write!(f, "follow advice {choice}"),
            Action::OneWayCut(from, to, true) => write!(f, "cut w{from} to w{to}"),
            Action::OneWayCut(from, to, false) => write!(f, "heal w{from} to w{to}"),
            Action::Rotate => write!(f, "rotate"),
            Action::User(name, Some(rule)) => write!(f, "user {name} {rule}"),
            Action::User(name, None) => write!(f, "user {name}"),
        }
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = &self.start;
        let reuse = if s.reuse_addresses { " reuse-addresses" } else { "" };
        let gentle = if self.gentle { " gentle" } else { "" };
        let strict = if s.strict { " strict" } else { "" };
        let zoned = if s.strict_zones { " strict-zones" } else { "" };
        let brief = if s.brief { " brief" } else { "" };
        let pods = if s.pod_addresses { " pod-addresses" } else { "" };
        let zones = if s.zones > 0 { format!(" zones {}", s.zones) } else { String::new() };
        writeln!(
            f,
            "cluster {}x{} workers {} seed {} version {}{reuse}{gentle}{zones}{strict}{zoned}{brief}{pods}",
            s.shards, s.replicas, s.workers, s.seed, s.version
        )?;
        if let Some(load) = s.load {
            writeln!(f, "load {load}")?;
        }
        for (when, action) in &self.events {
            match when {
                When::At(tick) => writeln!(f, "at {}.{} {action}", tick / 10, tick % 10)?,
                When::Round(tick) => writeln!(f, "round {}.{} {action}", tick / 10, tick % 10)?,
                When::Quiet => writeln!(f, "quiet {action}")?,
            }
        }
        Ok(())
    }
}
