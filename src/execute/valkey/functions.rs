//! Loads function libraries on primaries: all libraries before a primary gets its first slots, and
//! individual libraries when a primary has missed a change.

use std::net::IpAddr;

use super::outcome::{NodeResult, StepError, refusal_error, stale_error};
use super::{Target, ValkeyExecutor, guard};
use crate::model::functions::{LibraryDigest, library_digest};
use crate::valkey::connection::Connection;
use crate::valkey::functions::{self, Sources};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::{Flag, NodeLine};

/// Maximum number of nodes to try as a source of libraries.
const MAX_SOURCES: usize = 8;

impl ValkeyExecutor {
    /// Copies a slot owner's libraries to a primary without slots and deletes any others, so that
    /// functions exist before the first key arrives. Skips a primary with slots, which already has its
    /// libraries.
    pub(super) async fn copy_all_libraries(
        &self,
        to: &Target,
        target_node: &dyn Connection,
        facts: &guard::NodeFacts,
        owner: &Target,
        owner_node: &dyn Connection,
    ) -> NodeResult {
        if !facts.own.slots.is_empty() {
            return Ok(());
        }
        let desired = functions::list_libraries(owner_node).await.map_err(|e| read_error(owner, &e))?;
        sync_libraries(to, target_node, &desired).await
    }

    /// Loads libraries into the new primary of a shard that has lost its data, copying them from any slot owner
    /// that this primary knows. This is best effort and does not block slot assignment: if no owner replies or
    /// the node rejects the libraries, a later pass loads them.
    pub(in crate::execute) async fn load_all_functions(
        &self,
        to: &Target,
        target_node: &dyn Connection,
        facts: &guard::NodeFacts,
    ) {
        for ip in possible_owners(facts) {
            let Ok(owner) = self.node(ip).await else { continue };
            if !self
                .read_facts(owner.as_ref())
                .await
                .is_ok_and(|owner_facts| !owner_facts.own.slots.is_empty())
            {
                continue;
            }
            let Ok(desired) = functions::list_libraries(owner.as_ref()).await else { continue };
            if let Err(StepError::Stale(why) | StepError::Failed(why)) =
                sync_libraries(to, target_node, &desired).await
            {
                tracing::warn!(pod = %to.pod, %why, "failed to load function libraries into an empty shard");
            }
            return;
        }
    }

    /// Copies one library from the node `from`, or deletes it if `from` is `None`. The target's library must
    /// still have `expected_digest`, where `None` means that it is absent.
    pub(super) async fn change_library(
        &self,
        target: &Target,
        name: &str,
        expected_digest: Option<&LibraryDigest>,
        from: Option<&Target>,
    ) -> NodeResult {
        let (node, facts) = self.facts(target).await?;
        if facts.own.primary.is_some() {
            return Err(stale_error(target, "it has become a replica"));
        }
        let code = match from {
            Some(from) => {
                let source = self.facts(from).await?.0;
                let mut source_libraries =
                    functions::list_libraries(source.as_ref()).await.map_err(|e| refusal_error(from, &e))?;
                let code = source_libraries.remove(name);
                Some(code.ok_or_else(|| stale_error(from, &format!("it no longer has library {name}")))?)
            }
            None => None,
        };
        let current_libraries =
            functions::list_libraries(node.as_ref()).await.map_err(|e| refusal_error(target, &e))?;
        if current_libraries.get(name).map(|code| library_digest(code)).as_ref() != expected_digest {
            return Err(stale_error(target, &format!("its library {name} has since changed")));
        }
        match code {
            Some(code) => functions::load_library(node.as_ref(), &code).await,
            None => functions::delete_library(node.as_ref(), name).await,
        }
        .map_err(|e| refusal_error(target, &e))
    }
}

/// Returns the addresses of nodes that may own slots, most likely owners first. Includes peers that are listed
/// without slots, because a node that has just joined learns its peers' addresses before it learns their slots.
fn possible_owners(facts: &guard::NodeFacts) -> Vec<IpAddr> {
    let is_alive = |n: &&NodeLine| !n.has_flag(Flag::Failed) && !n.has_flag(Flag::Suspected);
    let mut nodes: Vec<&NodeLine> = facts.others.iter().filter(is_alive).collect();
    nodes.sort_by_key(|n| (!n.connected, n.slots.is_empty(), n.primary.is_some()));
    nodes.into_iter().filter_map(|n| n.ip).take(MAX_SOURCES).collect()
}

/// Converts an error from listing libraries. A permission error means "retry later" rather than failure,
/// because a node configured by an older operator denies the command until the planner has updated its ACL
/// users.
fn read_error(target: &Target, error: &ValkeyError) -> StepError {
    if matches!(error, ValkeyError::Denied(_)) {
        stale_error(target, &error.to_string())
    } else {
        refusal_error(target, error)
    }
}

/// Loads and deletes libraries until the node has exactly the `desired` set.
async fn sync_libraries(to: &Target, target_node: &dyn Connection, desired: &Sources) -> NodeResult {
    let current_libraries = functions::list_libraries(target_node).await.map_err(|e| read_error(to, &e))?;
    for name in current_libraries.keys().filter(|name| !desired.contains_key(*name)) {
        functions::delete_library(target_node, name).await.map_err(|e| refusal_error(to, &e))?;
    }
    for (_, code) in desired.iter().filter(|(name, code)| current_libraries.get(*name) != Some(code)) {
        functions::load_library(target_node, code).await.map_err(|e| refusal_error(to, &e))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
