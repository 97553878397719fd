//! Placement constraints of a single new Pod.

use std::collections::BTreeSet;
use std::fmt;

use super::ids::{PodUid, Zone};

/// Placement constraints of one Pod, in addition to those of the spec.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct PlacementConstraints {
    /// Whether the Pod is the replacement of a member that still runs. It is then excluded from the
    /// anti-affinity of its shard until it has a worker.
    pub uncounted: bool,
    /// Zones that already have their share of the shard's copies.
    pub excluded_zones: BTreeSet<Zone>,
    /// The zone that the Pod is pinned to.
    pub zone: Option<Zone>,
    /// The member that the Pod replaces, if that member only moves to a better worker.
    pub replaces: Option<PodUid>,
    /// Whether the Pod is a replacement that starts before its turn, in room that is free.
    pub prestarted: bool,
}

impl fmt::Display for PlacementConstraints {
    /// Writes the constraints that differ from the default, for logs and test cases.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(zone) = &self.zone {
            write!(f, " in zone {zone}")?;
        }
        if self.uncounted {
            write!(f, " uncounted")?;
        }
        if self.prestarted {
            write!(f, " prestarted")?;
        }
        for zone in &self.excluded_zones {
            write!(f, " not-in {zone}")?;
        }
        Ok(())
    }
}
