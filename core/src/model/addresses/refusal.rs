//! Locks applications out of a node by disabling their users, so that the node cannot send them
//! redirects.
//!
//! Each disabled user is recorded on the node as a marker: an extra user with no password or
//! permissions. Any operator process can therefore re-enable the users, even if the spec is invalid or
//! a password Secret is missing.

use crate::model::NodeReport;
use crate::model::acl::AclList;

const MARKER_PREFIX: &str = "_refused:";

/// Returns the name of a user's marker.
pub fn marker_name(user: &str) -> String {
    format!("{MARKER_PREFIX}{user}")
}

/// Returns the users that have a marker.
pub fn refused_users(users: &AclList) -> impl Iterator<Item = &str> {
    users.keys().filter_map(|name| name.strip_prefix(MARKER_PREFIX))
}

impl NodeReport {
    /// Whether the operator has disabled application users on this node for a planned failover.
    pub fn refuses_clients(&self) -> bool {
        self.users.as_ref().is_some_and(|users| refused_users(users).next().is_some())
    }
}
