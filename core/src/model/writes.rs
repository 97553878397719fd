//! Why a running primary rejects writes, according to its state and to its counters.

use std::collections::BTreeMap;

/// Setting for the number of healthy replicas that a primary needs to accept writes.
pub const MIN_REPLICAS: &str = "min-replicas-to-write";
/// Setting for how long a replica counts as healthy after its last acknowledgement, in seconds.
pub const MAX_LAG: &str = "min-replicas-max-lag";
/// Setting that controls whether a failed snapshot blocks writes.
pub const STOP_AFTER_FAILED_SNAPSHOT: &str = "stop-writes-on-bgsave-error";

/// The parts of `INFO` that decide whether a primary accepts writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WriteState {
    /// Remaining time of a `CLIENT PAUSE`, in milliseconds. Valkey 8.0 does not report it.
    pub paused_ms: u64,
    /// The number of replicas that count towards [`MIN_REPLICAS`]; `None` if that setting is disabled.
    pub good_replicas: Option<u64>,
    /// Whether the append-only file is on, and the last write to it has failed.
    pub is_aof_failing: bool,
    /// Whether the last snapshot has failed.
    pub has_failed_snapshot: bool,
}

/// Why a primary does not accept writes (`processCommand` of Valkey 8.0 to 9.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteRefusal {
    /// `MISCONF`: the node cannot write its append-only file.
    FailingAof,
    /// `MISCONF`: the node cannot write its snapshots.
    FailedSnapshot,
    /// `NOREPLICAS`: the node has too few healthy replicas.
    TooFewReplicas {
        /// The value of [`MIN_REPLICAS`].
        wanted: u64,
    },
    /// Writes wait for the end of a `CLIENT PAUSE`.
    Paused {
        /// The remaining time, in milliseconds.
        ms: u64,
    },
}

impl WriteState {
    /// Returns why a primary with these settings does not accept writes.
    pub fn refusal(self, config: &BTreeMap<String, String>) -> Option<WriteRefusal> {
        let setting = |key: &str| config.get(key).map(String::as_str);
        let Self { paused_ms, good_replicas, is_aof_failing, has_failed_snapshot } = self;
        if is_aof_failing {
            return Some(WriteRefusal::FailingAof);
        }
        if has_failed_snapshot
            && setting("save").is_some_and(|times| !times.is_empty())
            && setting(STOP_AFTER_FAILED_SNAPSHOT) != Some("no")
        {
            return Some(WriteRefusal::FailedSnapshot);
        }
        let unmet_minimum =
            good_replicas.and_then(|good| setting(MIN_REPLICAS)?.parse().ok().filter(|n| good < *n));
        let paused = (paused_ms > 0).then_some(WriteRefusal::Paused { ms: paused_ms });
        unmet_minimum.map(|wanted| WriteRefusal::TooFewReplicas { wanted }).or(paused)
    }
}

/// An error reply for which the node is to blame, rather than the client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rejection {
    /// `OOM`.
    OutOfMemory,
    /// `NOREPLICAS`.
    NoReplicas,
    /// `MISCONF`.
    Misconfigured,
    /// `BUSY`.
    Busy,
}

impl Rejection {
    /// Parses the first word of an error reply.
    pub fn from_prefix(prefix: &str) -> Option<Self> {
        match prefix {
            "OOM" => Some(Self::OutOfMemory),
            "NOREPLICAS" => Some(Self::NoReplicas),
            "MISCONF" => Some(Self::Misconfigured),
            "BUSY" => Some(Self::Busy),
            _ => None,
        }
    }
}

/// What a node's clients experience. Unlike its state at one moment, this also shows faults that come and go, such
/// as a `volatile-lru` node that evicts its few expiring keys as they arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientSymptoms {
    /// The error that they keep getting.
    pub rejection: Option<Rejection>,
    /// Whether they have recently called `WAITAOF`, or are blocked in it.
    pub uses_waitaof: bool,
}
