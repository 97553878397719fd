//! Decides the value of each setting on a node. [`Resolver::resolve`] lists the layers, and a new default or temporary
//! setting is one more entry there.

mod memory;
mod node_settings;
mod node_timeout;

use std::collections::BTreeSet;

pub(crate) use self::memory::has_lowered_maxmemory;
pub(crate) use self::node_settings::{NodeSettings, Setting, SettingChange, Source, databases_in_use};
use self::node_timeout::NodeTimeouts;
use super::closed_shards::{closed_shards, import_mode};
use super::fences::has_suspended_timeout;
use super::forks;
use super::modules::must_exit_on_write_error;
use super::statistics::wants_statistics;
use crate::model::fence::is_fence_setting;
use crate::model::modules::{ON_WRITE_ERROR, PANIC_ON_REPLICAS};
use crate::model::setting_values::parse_bytes;
use crate::model::transfer::journal::CONFIRMATION_POLICY;
use crate::model::valkey_config::{
    BUFFER_LIMITS, COMPRESSION, DUAL_CHANNEL, GUARD_MARKER_SETTING, IMPORT_MODE, KEYSPACE_EVENTS,
    LOAD_WITHOUT_SWAPDB, MAXMEMORY, MAXMEMORY_RECORD, NODE_TIMEOUT, PING_INTERVAL, POSTPONE_SYNCS,
    SERVE_STALE_DATA, SLOT_STATISTICS, SYNC_DELAY, SYNC_LOAD, WITHOUT_FILES, is_marked_by_guard,
    managed_settings,
};
use crate::model::writes::{MAX_LAG, MIN_REPLICAS};
use crate::model::{NodeReport, Shard};
use crate::view::{ClusterView, Member};

/// Resolves the settings of a cluster's nodes. It holds the facts that are the same for all of them.
pub(crate) struct Resolver<'v> {
    v: &'v ClusterView<'v>,
    closed: BTreeSet<Shard>,
    timeouts: NodeTimeouts,
}

impl<'v> Resolver<'v> {
    pub(crate) fn new(v: &'v ClusterView<'v>) -> Self {
        Self { v, closed: closed_shards(v), timeouts: NodeTimeouts::new(v) }
    }

    /// Returns the values that the node should have now. Each statement is a layer, and a later layer wins.
    ///
    /// A key must be in [`settings_to_read`](crate::model::valkey_config::settings_to_read) to be compared.
    pub(crate) fn resolve(&self, member: &'v Member<'v>, node: &'v NodeReport) -> NodeSettings<'v> {
        use Source::{Cluster, Memory, Reads, Requested, Restore, Saved};
        let (v, desired) = (self.v, &self.v.snapshot.desired);
        let timeout = self.timeouts.of(v, member, node);
        let budget = memory::budget_settings(v, member, node);
        let is_closed = self.closed.contains(&member.pod.shard);
        let is_out_of_sync = member.link().is_some_and(|(_, link)| !link.in_sync());
        let is_gated = forks::are_syncs_gated(v, member);
        let has_guard = forks::running_guard(v, member).is_some();
        let has_low_timeout = timeout < desired.node_timeout_ms();
        let mut s = NodeSettings { v, member, node, all: Vec::new(), has_low_timeout };

        // 1. What the node had before a key was first requested.
        s.set(Saved, &member.pod.original_config);

        // 2. The operator's defaults.
        s.set(Cluster, managed_settings(node.version, timeout));
        s.set(Memory, &budget);
        s.set(Memory, [(COMPRESSION, "no")]);
        s.set_if(!has_guard, Memory, &[(SYNC_DELAY, &forks::sync_delay_s(v, node).to_string())]);
        s.set(Reads, [(SERVE_STALE_DATA, "yes")]);
        s.leave_if(is_out_of_sync, &[SERVE_STALE_DATA]);
        s.set(Restore, import_mode(v, node, is_closed).map(|mode| (IMPORT_MODE, mode)));

        // 3. The spec.
        s.set(Requested("spec.config"), &desired.config);
        s.set_if(wants_statistics(desired, node), Requested("spec.balance"), &[(SLOT_STATISTICS, "yes")]);
        s.leave_if(memory::is_maxmemory_postponed(v, member), &[MAXMEMORY]);
        // The budget still covers the client classes that the spec omits, and a `maxmemory` that cannot be applied.
        s.add(Memory, budget.iter().filter(|(key, _)| [BUFFER_LIMITS, MAXMEMORY].contains(&key.as_str())));

        // 4. Temporary settings. `Requested` suits a key without a default above: it restores the node's own value.
        s.set(Cluster, [(NODE_TIMEOUT, timeout)]);
        // Before its first sync, a replica would report existing keys as missing.
        s.set_if(is_out_of_sync && node.keys == 0, Reads, &[(SERVE_STALE_DATA, "no")]);
        s.set_if(is_gated, Memory, &[(SYNC_DELAY, POSTPONE_SYNCS), (GUARD_MARKER_SETTING, "0")]);
        s.set_if(has_guard, Memory, &[(COMPRESSION, "no")]);
        let must_exit = must_exit_on_write_error(v, member, node);
        s.set_if(must_exit, Requested("a change to spec.modules"), &[(ON_WRITE_ERROR, PANIC_ON_REPLICAS)]);
        if is_closed {
            s.set(Restore, memory::maxmemory_while_closed(v, member).map(|bytes| (MAXMEMORY, bytes)));
            // Subscribers would take the loaded keys and the replayed writes for new ones.
            let has_events = node.config.contains_key(KEYSPACE_EVENTS);
            s.set_if(has_events, Requested("a load"), &[(KEYSPACE_EVENTS, "")]);
        }

        // 5. Mandatory settings, without which a full sync could kill the node or never finish.
        s.set(Memory, WITHOUT_FILES);
        s.set(Memory, [(DUAL_CHANNEL, "no")]);
        s.set_if(!node.modules.support_async_load(), Memory, &[(SYNC_LOAD, LOAD_WITHOUT_SWAPDB)]);

        // 6. Settings that have another owner. The rules for certificates, the TLS mode, announcements and replication
        // credentials need no entry, because `spec.config` rejects their keys. Nor does the rule for `activedefrag`,
        // which yields to `spec.config`.
        s.leave_if(is_fence_setting(desired, MIN_REPLICAS), &[MIN_REPLICAS]); // The fence
        s.leave_if(is_fence_setting(desired, MAX_LAG), &[MAX_LAG]); // The fence
        s.leave_if(desired.has_journal(), &[CONFIRMATION_POLICY]); // The in-sync set
        s.leave_if(has_suspended_timeout(node), &[NODE_TIMEOUT]); // Serving without a majority
        s.leave_if(!desired.config.contains_key(PING_INTERVAL), &[PING_INTERVAL]); // Ping on demand
        s.leave_if(has_lowered_maxmemory(member), &[MAXMEMORY_RECORD]); // Memory pressure
        s.leave_if(is_closed && memory::is_being_restored(v, node), &[MAXMEMORY]); // The restore Pod
        s.leave_if(is_gated && has_guard, &[SYNC_DELAY, GUARD_MARKER_SETTING]); // The fork guard
        s.leave_if(is_gated && is_marked_by_guard(&node.config), &[GUARD_MARKER_SETTING]); // Its write pause
        s
    }
}

/// Whether the operator has yet to lower the member's `maxmemory`.
pub(crate) fn awaits_lower_maxmemory(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(node) = member.node() else { return false };
    let settings = Resolver::new(v).resolve(member, node);
    let wanted = settings.all.iter().rfind(|s| s.key == MAXMEMORY && s.source != Source::Saved);
    let next = wanted.and_then(|setting| settings.value_to_set(setting));
    let bytes = |value: Option<&String>| parse_bytes(value?);
    bytes(next.as_ref()).zip(bytes(node.config.get(MAXMEMORY))).is_some_and(|(next, current)| next < current)
}
