//! A change to an [in-sync set](crate::model::in_sync), with the settings that enforce it.

use std::collections::BTreeMap;
use std::fmt;

use super::target::Target;
use crate::model::ids::Shard;
use crate::model::in_sync::{InSyncMember, InSyncSet, InSyncSets};

/// Settings for one node.
pub type NodeSettings = (Target, BTreeMap<String, String>);

/// A change to one shard's set. The fields are in the order in which they take effect.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct SetChange {
    /// The record that must still be in the status for the change to apply.
    pub from: Option<InSyncSet>,
    /// Node settings to apply before the status is written. They satisfy both the old and the new set.
    pub settings_before_write: Vec<NodeSettings>,
    /// The node that must still be the primary. Without this check, a replica could be removed from the set for
    /// losing its link just as the primary crashed, when it is needed for the failover.
    pub primary: Option<Target>,
    /// The replicas that must have caught up with the primary.
    pub joining: Vec<Target>,
    /// The new record.
    pub to: Option<InSyncSet>,
    /// Node settings to apply after the status is written. They satisfy only the new set.
    pub settings_after_write: Vec<NodeSettings>,
}

/// Changes that share one write to the API server.
pub type SetChanges = BTreeMap<Shard, SetChange>;

impl SetChange {
    /// Updates the shard's entry in `sets` to the new record.
    pub fn apply_to(&self, sets: &mut InSyncSets, shard: Shard) {
        match &self.to {
            Some(set) => sets.insert(shard, set.clone()),
            None => sets.remove(&shard),
        };
    }
}

impl fmt::Display for SetChange {
    /// Writes the new record for logs and test cases.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(set) = &self.to else { return f.write_str("none") };
        let describe = |member: &InSyncMember| match member.fence {
            0 => member.pod.to_string(),
            replicas => format!("{} (needs {replicas})", member.pod),
        };
        let mut members: Vec<String> = set.members.values().map(describe).collect();
        members.sort();
        f.write_str(&members.join(" "))?;
        for member in set.excluded.values() {
            write!(f, ", excluded: {}", describe(member))?;
        }
        set.recovery().map_or(Ok(()), |recovery| write!(f, ", missing writes: {recovery:?}"))
    }
}
