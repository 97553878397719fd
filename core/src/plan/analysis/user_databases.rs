//! The ACL rules that restrict a user to specific databases, for each Valkey version.

use std::collections::BTreeSet;

use crate::model::valkey_config::CLUSTER_DATABASES;
use crate::model::{Advice, Desired, NodeReport, Version};
use crate::resources::start_settings::desired_databases;
use crate::view::ClusterView;

/// First version whose clusters can have more than one database.
const MULTIPLE_DATABASES_SINCE: Version = Version::new(9, 0, 0);
/// First version with database-level ACLs (valkey-io/valkey, pull request 2309).
const DATABASE_ACLS_SINCE: Version = Version::new(9, 1, 0);

/// Rules that deny every command, including on open connections.
const NO_COMMANDS: [&str; 2] = ["clearselectors", "-@all"];

/// Returns the database rules to append to a user's ACL on this node. If the node cannot enforce the
/// restriction, the rules deny all commands.
pub(super) fn database_rules(desired: &Desired, node: &NodeReport, user: &str) -> Vec<String> {
    let Some(allowed) = desired.users.get(user).and_then(|user| user.databases.as_ref()) else {
        return Vec::new();
    };
    if !can_enforce(desired, node, allowed) {
        NO_COMMANDS.map(str::to_owned).to_vec()
    } else if node.version < DATABASE_ACLS_SINCE {
        Vec::new()
    } else if allowed.is_empty() {
        vec!["resetdbs".to_owned()]
    } else {
        vec![format!("db={}", allowed.iter().map(u32::to_string).collect::<Vec<_>>().join(","))]
    }
}

/// Whether the node supports database-level ACLs, or only has databases that the user may access.
fn can_enforce(desired: &Desired, node: &NodeReport, allowed: &BTreeSet<u32>) -> bool {
    let reported = node.config.get(CLUSTER_DATABASES).and_then(|number| number.parse().ok());
    let databases = if node.version < MULTIPLE_DATABASES_SINCE {
        1
    } else {
        reported.unwrap_or_else(|| desired_databases(desired))
    };
    node.version >= DATABASE_ACLS_SINCE || (0..databases).all(|id| allowed.contains(&id))
}

/// Returns a problem for each user that is denied all commands on a node because its database
/// restriction cannot be enforced.
pub(super) fn unenforceable_limits(v: &ClusterView<'_>) -> Vec<Advice> {
    let desired = &v.snapshot.desired;
    let problems = desired.users.iter().filter_map(|(name, user)| {
        let allowed = user.databases.as_ref()?;
        let (_, node) = v.responding().find(|(_, node)| !can_enforce(desired, node, allowed))?;
        let problem = format!(
            "spec.users: Valkey {} cannot restrict {name} to specific databases, so the user cannot run any \
             commands there",
            node.version
        );
        Some(Advice::new(
            problem,
            format!("set spec.image to {DATABASE_ACLS_SINCE} or newer, or remove databases"),
        ))
    });
    problems.collect()
}
