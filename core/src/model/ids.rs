//! Identifiers, with a separate type for each kind so that they cannot be confused.
//!
//! Clones share the underlying string, because a plan for a large cluster can contain ten thousand copies of the
//! same node IDs.

use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub struct $name(Arc<str>);

        impl $name {
            /// Creates an identifier from any text, without validation.
            pub fn new(text: impl Into<String>) -> Self {
                Self(text.into().into())
            }

            /// Returns the identifier as a string slice.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.into())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(text.into())
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.0.as_ref().to_owned()
            }
        }
    };
}

text_id!(
    /// Name of a Pod, `valkey-<cluster>-<shard>-<n>`. It may be reused after the Pod is gone.
    PodName
);
text_id!(
    /// UID of a Pod. It is never reused, so every destructive step refers to it.
    PodUid
);
text_id!(
    /// ID of a Valkey node: 40 hex digits that the node generates itself.
    NodeId
);
text_id!(
    /// Identifies a certificate or CA by a prefix of its hash.
    Fingerprint
);
text_id!(
    /// Name of a worker (Kubernetes node).
    WorkerName
);
text_id!(
    /// A zone: the value of a worker's `topology.kubernetes.io/zone` label.
    Zone
);
text_id!(
    /// Hash of everything in a Pod that cannot be changed while it runs.
    Revision
);

/// Identifies a `ValkeyCluster`. The UID distinguishes it from an earlier cluster with the same name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct ClusterKey {
    /// Namespace of the custom resource.
    pub namespace: String,
    /// Name of the custom resource.
    pub name: String,
    /// UID of the custom resource. Members are selected by UID, never by name.
    pub uid: String,
}

/// A zero-based shard index, as in the Pod label `valkey.io/shard-index`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Shard(pub u16);

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A point in time, in milliseconds since the Unix epoch. The clock is read once per reconciliation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Moment(pub i64);

impl Moment {
    /// Returns the milliseconds elapsed since `earlier`, clamped at 0 to tolerate clock skew.
    pub fn since(self, earlier: Moment) -> i64 {
        self.0.saturating_sub(earlier.0).max(0)
    }

    /// Like [`Self::since`], as a `Duration`.
    pub fn duration_since(self, earlier: Moment) -> Duration {
        Duration::from_millis(self.since(earlier).unsigned_abs())
    }

    /// Returns the point in time `ms` milliseconds later.
    #[must_use]
    pub fn plus_ms(self, ms: i64) -> Moment {
        Moment(self.0.saturating_add(ms))
    }

    /// Formats the time for messages, such as `14:05:00 UTC on 2026-12-31`.
    pub fn time_of_day(self) -> String {
        let time = jiff::Timestamp::from_millisecond(self.0).unwrap_or(jiff::Timestamp::MAX);
        time.strftime("%H:%M:%S UTC on %Y-%m-%d").to_string()
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;

    fn add(self, duration: Duration) -> Moment {
        self.plus_ms(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
    }
}

impl Sub<Duration> for Moment {
    type Output = Moment;

    fn sub(self, duration: Duration) -> Moment {
        self.plus_ms(-i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
    }
}

/// A Valkey version as the node reports it (`valkey_version` in `INFO server`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Version {
    /// Major version.
    pub major: u16,
    /// Minor version.
    pub minor: u16,
    /// Patch version.
    pub patch: u16,
}

impl Version {
    /// The first Valkey release with hash field expiration.
    pub const FIRST_WITH_FIELD_EXPIRY: Self = Self::new(9, 0, 0);

    /// Creates a version from its three numbers.
    pub const fn new(major: u16, minor: u16, patch: u16) -> Self {
        Self { major, minor, patch }
    }

    /// Returns the release line (major and minor version). All patch releases in a line share a data
    /// format.
    pub fn line(self) -> (u16, u16) {
        (self.major, self.minor)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Ignore pre-release suffixes, as in `9.0.0-rc1`.
        let core = text.split(['-', '+']).next().unwrap_or_default();
        let mut parts = core.split('.').map(str::parse::<u16>);
        let mut next = || match parts.next() {
            Some(Ok(n)) => Ok(n),
            None | Some(Err(_)) => Err(format!("not a Valkey version: {text:?}")),
        };
        Ok(Self { major: next()?, minor: next()?, patch: next()? })
    }
}

/// Returns the first eight digits of a node id, for messages.
pub(crate) fn short_id(id: &NodeId) -> &str {
    id.as_str().get(..8).unwrap_or(id.as_str())
}

/// The Pod that a step changes. Steps are sorted by these fields, in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PodRef {
    /// The Pod name.
    pub name: PodName,
    /// The Pod UID, which keeps the step from affecting a later Pod with the same name.
    pub uid: PodUid,
    /// The Pod's shard.
    pub shard: Shard,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_orders_versions() {
        let v: Version = "9.0.0-rc1".parse().unwrap();
        assert_eq!(v, Version::new(9, 0, 0));
        assert!("8.1.1".parse::<Version>().unwrap() < v);
        assert!("nine".parse::<Version>().is_err());
        assert!("9.1".parse::<Version>().is_err());
    }

    #[test]
    fn elapsed_time_is_never_negative() {
        assert_eq!(Moment(5).since(Moment(9)), 0);
        assert_eq!(Moment(9).since(Moment(5)), 4);
    }
}
