//! The request and progress record for a *rewind*, which restores a running cluster to an earlier time.
//! See `docs/contribute/design/transfers.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;

use crate::model::ids::Moment;

/// The value of the `valkey.io/rewind` annotation: `UID NUMBER TIME`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RewindRequest {
    /// The UID of the target `ValkeyCluster`.
    pub uid: String,
    /// A positive sequence number, which must increase with each request.
    pub number: i64,
    /// The time to go back to.
    pub to: Moment,
}

impl FromStr for RewindRequest {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let [uid, number, time] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err("it does not have the form UID NUMBER TIME");
        };
        let Ok(number @ 1..=HIGHEST_NUMBER) = number.parse() else {
            return Err("its number is not a positive integer of at most 15 digits");
        };
        let to = Moment::from_rfc_3339(time)
            .ok_or("its time is not in RFC 3339 format, such as 2027-01-31T13:04:59Z")?;
        Ok(Self { uid: uid.to_owned(), number, to })
    }
}

/// The maximum request number. Tools that parse JSON numbers as floats preserve only 15 digits.
const HIGHEST_NUMBER: i64 = 999_999_999_999_999;

impl fmt::Display for RewindRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.uid, self.number, self.to.rfc_3339())
    }
}

impl Moment {
    /// Parses a time with a time zone, to the millisecond.
    pub fn from_rfc_3339(text: &str) -> Option<Self> {
        Some(Self(text.parse::<Timestamp>().ok()?.as_millisecond()))
    }
}

/// The last request that the operator started processing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RewindRecord {
    /// The request.
    pub request: RewindRequest,
    /// The current phase.
    pub phase: RewindPhase,
    /// When the record last changed, in whole seconds.
    pub since: Moment,
    /// The point in time that would undo the last rewind if the cluster were rewound to it.
    pub undo_to: Option<Moment>,
    /// The rewind's target time, set until the rewound data has its own backup. A shard that is lost meanwhile is
    /// restored to this time, because restoring the latest state would bring back the discarded writes.
    pub refill_to: Option<Moment>,
}

/// The phases of a rewind, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RewindPhase {
    /// A Pod reads the backups while the cluster serves clients.
    Checking,
    /// Clients are being locked out. Once that is done, this holds each stream's final offset, by replication ID.
    /// The journal must reach these offsets before loading starts.
    Closing(BTreeMap<String, u64>),
    /// All shards are emptied and refilled. This is the first phase that changes data.
    Loading,
    /// The shards have been restored to the requested time.
    Done,
    /// The rewind was rejected for this reason, and no data was changed.
    Refused(String),
}
