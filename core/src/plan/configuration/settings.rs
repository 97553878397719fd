//! Runtime settings: every pass corrects drift and, most importantly, restores the node timeout after
//! formation.
//!
//! A low node timeout speeds up gossip. A node uses it only while an empty cluster is forming, or while the node is
//! empty and waiting for its first slots. The regular (final) timeout is restored when the node reports the cluster
//! as ok and, in a new cluster, its peers list its current state (see
//! docs/contribute/design/member-replacement.md). The configuration file has the final value, so the low one is
//! only ever set at runtime. If a `CONFIG SET` is lost, the next pass repeats it.
//!
//! Before a `spec.config` key is first set on a node, its original value is recorded on the Pod. Removing the
//! key from `spec.config` restores that value, even after an operator restart, because the Pod lives as long
//! as its node.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::certificates::{AUTH_CLIENTS, AUTH_CLIENTS_USER, CertificateLogin};
use crate::model::modules::{ON_WRITE_ERROR, PANIC_ON_REPLICAS};
use crate::model::setting_names::canonical_name;
use crate::model::valkey_config::{
    self, FORMING_TIMEOUT_LARGE_MS, FORMING_TIMEOUT_MS, KEYSPACE_EVENTS, LOADING_INTERVAL, NODE_TIMEOUT,
    PING_INTERVAL, SERVE_STALE_DATA, SLOT_STATISTICS, is_in_effect, managed_settings,
};
use crate::model::{
    ApiStep, BlockReason, Blocked, NodeReport, NodeStep, Plan, Proposal, Reason, Step, Version,
};
use crate::plan::analysis::closed_shards::closed_shards;
use crate::plan::analysis::fences::has_suspended_timeout;
use crate::plan::analysis::modules::must_exit_on_write_error;
use crate::plan::analysis::settings::{self, SettingChange};
use crate::plan::analysis::statistics::wants_statistics;
use crate::plan::analysis::tls::certificate_settings_to_set;
use crate::plan::analysis::{formation, shards};
use crate::resources::tls::secret;
use crate::view::{ClusterView, Member};

pub(crate) fn apply_live_settings(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let forming = formation::all_nodes_respond(v) && v.responding().all(|(_, n)| n.keys == 0);
    let has_few_new_shards =
        v.snapshot.desired.shards().filter(|s| shards::is_new_shard(v, *s)).count() <= MAX_LOW_TIMEOUT_SHARDS;
    let (mut cache, closed) = (ManagedSettingsCache::new(), closed_shards(v));
    let mut refused: BTreeSet<String> = settings::databases_in_use(v).into_iter().collect();
    for (member, node) in v.responding().filter(|(_, n)| !n.config.is_empty()) {
        let allows_low_timeout = forming || (has_few_new_shards && is_new_shard_primary(v, member, node));
        apply_managed_settings(v, member, node, allows_low_timeout, &mut cache, &mut plan);
        apply_memory_settings(v, member, node, closed.contains(&member.pod.shard), &mut plan);
        plan.steps.extend(stale_data_step(v, member, node));
        load_certificates(v, member, node, &mut plan);
        // Report the problem once per Valkey version.
        if let Some(problem) = apply_certificate_login(v, member, node, &mut plan)
            && !plan.blocked.contains(&problem)
        {
            plan.blocked.push(problem);
        }
        refused.extend(apply_spec_settings(v, member, node, &mut plan));
        restore_removed_settings(v, member, node, &mut plan);
    }
    // Report all rejected settings at once, so that the user can fix them together.
    if !refused.is_empty() {
        let all = refused.into_iter().collect::<Vec<_>>().join("; ");
        let message = format!("spec.config: {all}");
        plan.block(BlockReason::SettingRefused, None, message);
    }
    plan
}

/// Whether the node is the designated primary of a shard that has no slots and is not importing any.
/// The low node timeout is safe there: no data can be lost, and the node has no vote.
fn is_new_shard_primary(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let shard = member.pod.shard;
    shards::is_new_shard(v, shard)
        && shards::is_empty_primary(node)
        && !node.is_moving_slots()
        && shards::primary_or_designated(v, shard).is_some_and(|(m, _)| m.pod.uid == member.pod.uid)
}

/// If more shards than this are added at once, their primaries do not get the low node timeout.
const MAX_LOW_TIMEOUT_SHARDS: usize = 10;

/// Returns the node timeout that this node should currently use, in milliseconds. `allows_low_timeout` is true if
/// the cluster is still forming, or the node is waiting for its first slots.
pub(crate) fn node_timeout(v: &ClusterView<'_>, node: &NodeReport, allows_low_timeout: bool) -> u32 {
    let final_timeout = v.snapshot.desired.node_timeout_ms();
    if !allows_low_timeout || (node.state_ok && !peers_have_old_state(v, node)) {
        return final_timeout;
    }
    let low_timeout = if v.snapshot.recorded.formation_complete {
        // All other nodes use the final node timeout, so the extra pings from a few nodes are
        // negligible.
        FORMING_TIMEOUT_MS
    } else if v.snapshot.desired.members() <= v.snapshot.low_timeout_budget {
        FORMING_TIMEOUT_MS
    } else {
        FORMING_TIMEOUT_LARGE_MS
    };
    final_timeout.min(low_timeout)
}

/// Whether this node's current state has yet to reach some peers in a new cluster. That takes up to 250
/// ms with the low node timeout, and up to a ping interval with the final timeout.
fn peers_have_old_state(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let is_cluster_new = || {
        v.all_members()
            .map(|m| m.pod.created)
            .max()
            .is_some_and(|last| v.snapshot.now.since(last) < PROPAGATION_TIMEOUT_MS)
    };
    !v.snapshot.recorded.formation_complete
        && is_cluster_new()
        && !formation::has_final_timeout(v, node)
        && !formation::is_listed_by_all(v, node)
}

/// Once the newest Pod is this old, in milliseconds, the cluster stops waiting for every node to list the
/// current state of all its peers.
const PROPAGATION_TIMEOUT_MS: i64 = 30_000;

/// Caches the managed settings by version and node timeout, which are the same for nearly all nodes.
type ManagedSettingsCache = BTreeMap<(Version, u32), BTreeMap<String, String>>;

/// Corrects the settings that the operator owns, including the node timeout.
fn apply_managed_settings(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    allows_low_timeout: bool,
    cache: &mut ManagedSettingsCache,
    plan: &mut Plan,
) {
    let timeout = node_timeout(v, node, allows_low_timeout);
    let expected = cache
        .entry((node.version, timeout))
        .or_insert_with(|| managed_settings(&v.snapshot.desired, node.version, timeout));
    let needs_update = |(key, value): &(&String, &String)| {
        let is_suspended = *key == NODE_TIMEOUT && has_suspended_timeout(node);
        !is_suspended && !is_in_effect(node, key, value, &v.snapshot.valkey.applied)
    };
    let changed: BTreeMap<String, String> =
        expected.iter().filter(needs_update).map(|(k, value)| (k.clone(), value.clone())).collect();
    let Some(on) = member.target().filter(|_| !changed.is_empty()) else { return };
    plan.steps.push(Proposal::new(
        NodeStep::Configure {
            on,
            settings: changed,
            only_empty: timeout < v.snapshot.desired.node_timeout_ms(),
        },
        if v.snapshot.recorded.formation_complete { Reason::Settings } else { Reason::Form },
        if node.state_ok {
            "the node is running with different values"
        } else {
            "the node is being prepared"
        },
    ));
}

/// Sizes data and buffers for the Pod's actual memory limit, and reverts settings that would write
/// files.
fn apply_memory_settings(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    is_closed: bool,
    plan: &mut Plan,
) {
    let needs_update = |(key, value): &(String, String)| {
        node.config.contains_key(key) && !is_in_effect(node, key, value, &v.snapshot.valkey.applied)
    };
    let mut expected = settings::memory_settings(v, member, node);
    expected.extend(settings::restore_settings(v, member, node, is_closed));
    let settings: BTreeMap<String, String> = expected.into_iter().filter(needs_update).collect();
    let Some(on) = member.target().filter(|_| !settings.is_empty()) else { return };
    plan.steps.push(Proposal::new(
        NodeStep::Configure { on, settings, only_empty: false },
        if v.snapshot.recorded.formation_complete { Reason::Settings } else { Reason::Form },
        "they keep the node within its Pod's memory limit",
    ));
}

/// Returns the step that disables a replica's reads before its first sync, or enables them afterwards.
fn stale_data_step(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> Option<Proposal> {
    let expected = settings::stale_data_setting(v, member)?;
    node.config.get(SERVE_STALE_DATA).filter(|reported| *reported != expected)?;
    let settings = BTreeMap::from([(SERVE_STALE_DATA.to_owned(), expected.to_owned())]);
    let step = NodeStep::Configure { on: member.target()?, settings, only_empty: false };
    Some(Proposal::new(step, Reason::Capacity, "only a replica with data may serve reads"))
}

/// Returns the node's settings from the spec: `spec.config`, plus settings required by `spec.balance`, by a change to
/// `spec.modules`, or by a load. Each is undone once it is no longer listed.
fn spec_settings<'a>(
    v: &ClusterView<'a>,
    member: &Member<'_>,
    node: &NodeReport,
) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let desired = &v.snapshot.desired;
    let statistics = wants_statistics(desired, node).then_some((SLOT_STATISTICS, "yes"));
    let exit_on_error =
        must_exit_on_write_error(v, member, node).then_some((ON_WRITE_ERROR, PANIC_ON_REPLICAS));
    // Subscribers would take the loaded keys and the replayed writes for new ones.
    let is_loading =
        node.config.contains_key(KEYSPACE_EVENTS) && closed_shards(v).contains(&member.pod.shard);
    let overrides = [exit_on_error, is_loading.then_some((KEYSPACE_EVENTS, ""))];
    let is_overridden = move |key: &str| overrides.iter().flatten().any(|(other, _)| *other == key);
    let configured = desired.config.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    configured
        .filter(move |(key, _)| !is_overridden(key))
        .chain(statistics)
        .chain(overrides.into_iter().flatten())
}

/// Returns the spec field that one of the [`spec_settings`] comes from.
fn source_field(v: &ClusterView<'_>, key: &str, value: &str) -> &'static str {
    match v.snapshot.desired.config.get(key) {
        configured if key == ON_WRITE_ERROR && configured.is_none_or(|configured| configured != value) => {
            "a change to spec.modules"
        }
        configured if key == KEYSPACE_EVENTS && configured.is_none_or(|configured| configured != value) => {
            "a load"
        }
        Some(_) => "spec.config",
        None => "spec.balance",
    }
}

/// Applies `spec.config` with one step per key, so that a rejected value does not block other keys.
/// Returns the reason for each rejection.
fn apply_spec_settings(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    plan: &mut Plan,
) -> Vec<String> {
    let mut refused = Vec::new();
    // The node timeout is a managed setting, because formation may lower it.
    let is_managed = |key: &str| key == NODE_TIMEOUT || settings::is_overridden(v, member, key);
    for (key, value) in spec_settings(v, member, node).filter(|(key, _)| !is_managed(key)) {
        let value = match settings::setting_change(v, member, node, key, value) {
            SettingChange::InEffect => continue,
            SettingChange::Refused(message) => {
                refused.push(message);
                continue;
            }
            SettingChange::Set(value) => value,
        };
        let Some(on) = member.target() else { continue };
        // Record the original value before setting the key, or it could never be restored. A member's steps
        // run in order.
        if let Some(original) = node.config.get(key).filter(|_| !member.pod.original_config.contains_key(key))
        {
            save_original(plan, member, key, Some(original), "saved before spec.config sets it");
        }
        let message = format!("{} sets {key}", source_field(v, key, &value));
        let settings = BTreeMap::from([(key.to_owned(), value)]);
        let step = NodeStep::Configure { on, settings, only_empty: false };
        plan.steps.push(Proposal::new(step, Reason::Settings, message));
    }
    refused
}

/// Restores the original value of the keys that were removed from `spec.config`.
fn restore_removed_settings(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport, plan: &mut Plan) {
    if member.pod.original_config.is_empty() {
        return;
    }
    let in_spec: BTreeMap<&str, &str> = spec_settings(v, member, node).collect();
    let managed = settings::memory_settings(v, member, node);
    for (key, original) in
        member.pod.original_config.iter().filter(|(key, _)| !in_spec.contains_key(key.as_str()))
    {
        if let Some(name) = canonical_name(key) {
            // An earlier release recorded the value under an alias.
            save_original(plan, member, name, Some(original), "it was saved under another name");
            save_original(plan, member, key, None, "it was saved under another name");
        } else if managed.contains_key(key)
            || [LOADING_INTERVAL, PING_INTERVAL, SERVE_STALE_DATA].contains(&key.as_str())
            || settings::is_overridden(v, member, key)
            || !node.config.contains_key(key)
            || is_in_effect(node, key, original, &v.snapshot.valkey.applied)
        {
            save_original(plan, member, key, None, "spec.config no longer sets it");
        } else if let Some(on) = member.target() {
            let settings = BTreeMap::from([(key.clone(), original.clone())]);
            plan.steps.push(Proposal::new(
                NodeStep::Configure { on, settings, only_empty: false },
                Reason::Settings,
                format!("spec.config no longer sets {key}: restore the original value"),
            ));
        }
    }
}

/// Adds a key's original value to this Pod's `SaveOriginalSetting` step, creating the step if needed. A `value`
/// of `None` removes the saved value.
fn save_original(plan: &mut Plan, member: &Member<'_>, key: &str, value: Option<&String>, note: &str) {
    let (pod, entry) = (member.pod.reference(), (key.to_owned(), value.cloned()));
    let targets_member = |p: &&mut Proposal| p.step.member().is_some_and(|(name, _)| *name == pod.name);
    for earlier in plan.steps.iter_mut().rev().take_while(targets_member) {
        if let Step::Api(ApiStep::SaveOriginalSetting { before, .. }) = &mut earlier.step {
            before.extend([entry]);
            return;
        }
    }
    let step = ApiStep::SaveOriginalSetting { pod, before: [entry].into() };
    plan.steps.push(Proposal::new(step, Reason::Settings, note));
}

/// Makes a node load the published certificates. The step fails and is retried until the kubelet has
/// updated the files.
///
/// The client certificate setting is always sent along with the files, because that clears the node's
/// TLS session cache. Otherwise clients could resume sessions for five minutes without being verified
/// again (seen on Valkey 9.1.2).
pub(crate) fn load_certificates(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    plan: &mut Plan,
) {
    let published = v.snapshot.secrets.certificates.as_ref().and_then(|c| c.published.as_ref());
    let (Some(published), Some(on), true) = (published, member.target(), member.pod.has_certificates) else {
        return;
    };
    // Requiring client certificates would lock the operator out if its certificate has expired.
    let tls =
        v.snapshot.desired.template.tls.as_ref().filter(|_| v.snapshot.certificate_expired_at().is_none());
    let auth = tls.map(|tls| secret::auth_clients(tls.client_auth));
    let mut explanation = "the client certificate policy in the spec changed";
    if !certificate_settings_to_set(v, node, &published.current).is_empty() {
        explanation = "new certificates were published";
        let fingerprint = secret::short_fingerprint(&published.current);
        if member.pod.notified_certificates.as_ref() != Some(&fingerprint) {
            let step = ApiStep::NotifyKubelet { pod: member.pod.reference(), of: fingerprint };
            plan.steps.push(Proposal::new(
                step,
                Reason::Settings,
                "prompt the kubelet to update the files sooner",
            ));
        }
    } else if auth
        .is_none_or(|auth| valkey_config::is_in_effect(node, AUTH_CLIENTS, auth, &v.snapshot.valkey.applied))
    {
        return;
    }
    let mut settings = secret::certificate_settings(&published.current);
    settings.extend(auth.map(|auth| (AUTH_CLIENTS.to_owned(), auth.to_owned())));
    plan.steps.push(Proposal::new(
        NodeStep::Configure { on, settings, only_empty: false },
        Reason::Settings,
        explanation,
    ));
}

/// Sets which client certificate field is used as the username. Returns a problem if the node does not
/// support it.
fn apply_certificate_login(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    plan: &mut Plan,
) -> Option<Blocked> {
    let template = &v.snapshot.desired.template;
    let login = template.client_certificates.login;
    let on = member.target().filter(|_| template.tls.is_some() && member.pod.has_certificates)?;
    let (key, value) = (AUTH_CLIENTS_USER, secret::auth_clients_user(login));
    let is_known = node.config.contains_key(key);
    if valkey_config::is_in_effect(node, key, value, &v.snapshot.valkey.applied)
        || (!is_known && login == CertificateLogin::Off)
    {
        return None;
    }
    if !is_known || valkey_config::stored_refusal(node, key, value, &v.snapshot.valkey.applied).is_some() {
        let message = format!(
            "spec.networking.tls.clientAuth: Valkey {} does not support certificateUser {value} (CN \
             requires 9.0, URI requires 9.1); change spec.image, or remove certificateUser",
            node.version
        );
        return Some(Blocked::new(BlockReason::SettingRefused, None, message));
    }
    plan.steps.push(Proposal::new(
        NodeStep::Configure {
            on,
            settings: BTreeMap::from([(key.to_owned(), value.to_owned())]),
            only_empty: false,
        },
        Reason::Settings,
        "certificate authentication changed in the spec",
    ));
    None
}
