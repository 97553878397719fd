//! Parses `CLUSTER INFO`: the state of the cluster as the queried node sees it.

use super::error::ValkeyError;
use super::info::Info;
use crate::model::node::ClusterCounters;

/// The state of a cluster as one of its nodes sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterInfo {
    /// `cluster_state` is `ok`: the node serves clients.
    pub ok: bool,
    /// Slots that have an owner.
    pub slots_assigned: u16,
    /// Slots whose owner has failed.
    pub slots_failed: u16,
    /// Known nodes, including the node itself and pending handshakes.
    pub known_nodes: u32,
    /// Primaries that own slots.
    pub size: u32,
    /// The highest epoch seen.
    pub current_epoch: u64,
    /// The node's config epoch. A replica reports its primary's epoch.
    pub my_epoch: u64,
    /// The number of planned failover requests received from replicas.
    pub hand_overs: u64,
}

impl ClusterInfo {
    /// Parses the reply.
    pub fn parse(text: &str) -> Result<Self, ValkeyError> {
        let info = Info::parse(text)?;
        Ok(Self {
            ok: info.text("cluster_state")? == "ok",
            slots_assigned: info.number("cluster_slots_assigned")?,
            slots_failed: info.number("cluster_slots_fail")?,
            known_nodes: info.number("cluster_known_nodes")?,
            size: info.number("cluster_size")?,
            current_epoch: info.number("cluster_current_epoch")?,
            my_epoch: info.number("cluster_my_epoch")?,
            // Valkey omits the counters for message types that it has never received.
            hand_overs: info.number("cluster_stats_messages_mfstart_received").unwrap_or(0),
        })
    }

    /// Returns the numbers that are equal on all nodes with the same view of the cluster.
    pub fn counters(&self) -> ClusterCounters {
        ClusterCounters {
            known_nodes: self.known_nodes,
            size: self.size,
            current_epoch: self.current_epoch,
            slots_assigned: self.slots_assigned,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testdata::{VERSIONS, recorded};

    #[test]
    fn parses_recorded_cluster_states() {
        for version in VERSIONS {
            let alone = ClusterInfo::parse(&recorded(version, "cluster-info-alone")).unwrap();
            assert_eq!((alone.ok, alone.known_nodes, alone.slots_assigned, alone.my_epoch), (false, 1, 0, 0));
            let formed = ClusterInfo::parse(&recorded(version, "cluster-info-formed")).unwrap();
            assert_eq!((formed.ok, formed.known_nodes, formed.slots_assigned), (true, 6, 16384));
            assert_eq!((formed.size, formed.current_epoch, formed.my_epoch), (3, 6, 1));
            let lost = ClusterInfo::parse(&recorded(version, "cluster-info-lost-shard")).unwrap();
            // Slots 10923-16383. The state stays ok because full coverage is not required.
            assert_eq!((lost.ok, lost.slots_failed), (true, 5461));
        }
    }

    #[test]
    fn error_names_missing_field() {
        let error = ClusterInfo::parse("cluster_state:ok\r\n").unwrap_err();
        assert!(error.to_string().contains("cluster_slots_assigned"), "{error}");
    }
}
