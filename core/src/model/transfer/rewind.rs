//! A rewind: the request, and the record of its progress. See `docs/contribute/design/transfers.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;

use crate::model::ids::Moment;

/// The value of the `valkey.io/rewind` annotation: `UID NUMBER TIME`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RewindRequest {
    /// The UID of the `ValkeyCluster` that it is meant for.
    pub uid: String,
    /// A positive number that is higher than that of any earlier request.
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

/// Tools that read JSON numbers as floating point keep this many digits.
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

/// The last request that the operator has taken up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RewindRecord {
    /// The request.
    pub request: RewindRequest,
    /// How far it is.
    pub phase: RewindPhase,
    /// When the record last changed, in whole seconds.
    pub since: Moment,
    /// The time that restores the writes which the last rewind discarded.
    pub undo_to: Option<Moment>,
    /// The time that shards are loaded with, until the rewound data has a backup of its own.
    pub refill_to: Option<Moment>,
}

/// The phases of a rewind, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RewindPhase {
    /// A Pod reads the backups while the cluster serves clients.
    Checking,
    /// Clients lose access to the keys. Once they all have, this holds the offset of each replication stream, which
    /// the journal must store.
    Closing(BTreeMap<String, u64>),
    /// All shards are emptied and refilled. This is the first phase that changes data.
    Loading,
    /// The shards have the data of that time.
    Done,
    /// It ended without changing any data, for this reason.
    Refused(String),
}
