//! Observes the function libraries on the slot owners. Source code is only fetched from nodes whose
//! libraries have changed.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use futures::FutureExt;
use futures::future::BoxFuture;

use super::valkey::{ProbeLimits, with_probe_timeouts};
use crate::model::functions::{Functions, Libraries, NewestLibrary, NodeLibraries};
use crate::model::{Moment, NodeId, NodeReport, Slots};
use crate::resources::system_users::OPERATOR_USER;
use crate::state::{LibraryCache, LibraryCounters};
use crate::util::parallel;
use crate::valkey::connection::{ConnectOptions, Connection, Connector};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{commands, functions};

/// Minimum interval between reads, in milliseconds.
const READ_INTERVAL_MS: i64 = 1_000;

/// How long a mismatch must stay unchanged to count as permanent, in milliseconds. Brief mismatches are
/// normal, because clients update one primary at a time.
const PERMANENT_MISMATCH_MS: i64 = 5_000;

/// The ACL rule that the operator's user needs to list libraries. Nodes set up by an earlier release
/// must be granted it first.
const REQUIRED_PERMISSION: &str = "+function|list";

/// Settings for connecting to the slot owners.
pub struct OwnerAccess<'a> {
    /// Connection options.
    pub access: &'a ConnectOptions,
    /// Opens connections.
    pub connector: &'a dyn Connector,
    /// Client port of the nodes.
    pub port: u16,
}

/// Reads the slot owners' libraries. `last_common` is the last set that all owners had in common.
///
/// The result contains only `last_common` if there are no libraries and `last_common` is empty, if no read is
/// due, if some slot has no owner in `owners`, or if any owner cannot be read.
pub async fn observe_libraries(
    owners: &[(IpAddr, &NodeReport)],
    last_common: Libraries,
    now: Moment,
    options: &OwnerAccess<'_>,
    cache: &mut LibraryCache,
) -> Functions {
    let not_read = Functions { last_common, ..Functions::default() };
    let has_libraries = |n: &NodeReport| n.memory.is_some_and(|m| m.libraries > 0);
    if not_read.last_common.is_empty() && !owners.iter().any(|(_, n)| has_libraries(n)) {
        *cache = LibraryCache::default();
        return not_read;
    }
    let owned_slots = Slots::from_ranges(owners.iter().flat_map(|(_, n)| n.slots().ranges().iter().copied()));
    let has_permission = |n: &NodeReport| {
        let line = n.users.as_ref().and_then(|users| users.get(OPERATOR_USER));
        line.is_some_and(|line| line.split(' ').any(|word| word == REQUIRED_PERMISSION))
    };
    let is_too_soon = cache.read_at.is_some_and(|at| now.since(at) < READ_INTERVAL_MS);
    if is_too_soon || !owned_slots.is_all() || !owners.iter().all(|(_, n)| has_permission(n)) {
        return not_read;
    }
    cache.read_at = Some(now);
    let access = with_probe_timeouts(options.access, &ProbeLimits::default());
    let mut reads: Vec<BoxFuture<'_, Result<(LibraryCounters, NodeLibraries), ValkeyError>>> =
        Vec::with_capacity(owners.len());
    for (ip, node) in owners {
        let addr = SocketAddr::new(*ip, options.port);
        let (cached_entry, access) = (cache.last_read.get(&node.id), &access);
        reads.push(
            async move {
                read_libraries(options.connector.connect(addr, access).await?.as_ref(), cached_entry).await
            }
            .boxed(),
        );
    }
    let replies = parallel::join_limited(reads, ProbeLimits::default().parallel).await;
    let is_complete = replies.iter().all(Result::is_ok);
    let by_node: BTreeMap<NodeId, (LibraryCounters, NodeLibraries)> =
        owners.iter().zip(replies).filter_map(|((_, n), reply)| Some((n.id.clone(), reply.ok()?))).collect();
    if by_node.iter().any(|(id, entry)| cache.last_read.get(id) != Some(entry)) {
        cache.since = now;
    }
    if !is_complete {
        // Cache the partial results to avoid fetching them again.
        cache.last_read.extend(by_node);
        return not_read;
    }
    if by_node.len() != cache.last_read.len() {
        cache.since = now;
    }
    cache.last_read = by_node;
    let per_node = cache.last_read.iter().map(|(id, (_, cached))| (id.clone(), cached.clone())).collect();
    let settled = now.since(cache.since) >= PERMANENT_MISMATCH_MS;
    let functions = Functions { by_node: per_node, settled, ..not_read };
    cache.is_repairable = functions.differing_libraries().any(|(_, newest)| newest != NewestLibrary::Unclear);
    functions
}

/// Returns a node's libraries, reusing `known` if the node's command counters show no change.
pub(crate) async fn read_libraries(
    node: &dyn Connection,
    known: Option<&(LibraryCounters, NodeLibraries)>,
) -> Result<(LibraryCounters, NodeLibraries), ValkeyError> {
    let info = commands::info(node, &["commandstats"]).await?;
    let calls = |names: &[&str]| names.iter().map(|n| info.calls(&format!("function|{n}"))).sum();
    // Count loads and deletions. `FUNCTION RESTORE` can do both.
    let counters: LibraryCounters = (calls(&["load", "restore"]), calls(&["delete", "flush", "restore"]));
    if let Some((previous_counters, cached)) = known
        && *previous_counters == counters
    {
        return Ok((counters, cached.clone()));
    }
    let libraries = functions::library_digests(&functions::list_libraries(node).await?);
    // Record whether a client has deleted a library on this node. Deletions from before the first read, or from
    // before the node owned slots, do not count.
    let deleted =
        known.is_some_and(|(previous_counters, cached)| cached.deleted || counters.1 > previous_counters.1);
    Ok((counters, NodeLibraries { libraries, deleted }))
}

#[cfg(test)]
mod tests;
