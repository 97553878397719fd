//! Placement constraints of a single new Pod.

use std::collections::BTreeSet;
use std::fmt;

use super::ids::{PodRef, PodUid, Zone};

/// Placement constraints of one Pod, in addition to those of the spec.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct PlacementConstraints {
    /// Whether the Pod replaces a member that the scheduler still sees. If so, it is exempt from the shard's
    /// anti-affinity until it is scheduled.
    pub skips_anti_affinity: bool,
    /// Zones that already have their share of the shard's copies.
    pub excluded_zones: BTreeSet<Zone>,
    /// The zone that the Pod is pinned to.
    pub zone: Option<Zone>,
    /// The member that the Pod replaces, if the Pod is created only to relocate that member to another worker.
    pub replaces: Option<PodUid>,
    /// The shard's Pods on the chosen worker that have exited or are terminating. They get a label that stops them
    /// from repelling this Pod.
    pub departed: Vec<PodRef>,
    /// Whether the Pod is prestarted on spare capacity.
    pub prestarted: bool,
}

impl fmt::Display for PlacementConstraints {
    /// Writes the constraints that differ from the default, for logs and test cases.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(zone) = &self.zone {
            write!(f, " in zone {zone}")?;
        }
        if self.skips_anti_affinity {
            write!(f, " uncounted")?;
        }
        if self.prestarted {
            write!(f, " prestarted")?;
        }
        for pod in &self.departed {
            write!(f, " despite {}", pod.name)?;
        }
        for zone in &self.excluded_zones {
            write!(f, " not-in {zone}")?;
        }
        Ok(())
    }
}
