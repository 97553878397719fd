//! The policy under which the journal may *confirm* a node's writes, that is, report them to clients as
//! durable.
//!
//! The journal Pod has no API access, so the operator stores the policy in a setting on each in-sync member. The
//! Pod reads the policy in the same packet as the replication offsets, and the policy stays in force while the
//! operator is down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::model::ids::Fingerprint;
use crate::model::slots::Slots;

/// The setting that holds the policy, as JSON. Valkey 8.0 to 9.1 accept any text and only print it in
/// crash reports.
pub const CONFIRMATION_POLICY: &str = "debug-context";

/// What must hold before a write to this node is confirmed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfirmationPolicy {
    /// The Pod IPs of the other in-sync members, all of which must have the write.
    pub in_sync: BTreeSet<IpAddr>,
    /// Identifies the storage and encryption keys that a lost shard would be reloaded from. Only a Pod
    /// with a matching fingerprint may confirm writes.
    pub storage: Fingerprint,
    /// The replication ID of a stream whose confirmed writes the node is allowed to lack, because the
    /// shard was reloaded from a backup or the user has accepted the loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waived: Option<String>,
    /// The slots that are known to have arrived on this shard with all their confirmed writes. Only the operator
    /// reads this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots: Option<Slots>,
}

impl ConfirmationPolicy {
    /// Parses the policy from a node's settings. Returns `None` if the operator has not set one yet.
    pub fn in_settings(config: &BTreeMap<String, String>) -> Option<Self> {
        serde_json::from_str(config.get(CONFIRMATION_POLICY)?).ok()
    }

    /// Returns the value of [`CONFIRMATION_POLICY`].
    pub fn to_setting(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}
