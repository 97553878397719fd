//! Runtime settings: every pass sets the [resolved](Resolver::resolve) values that a node lacks, which corrects drift
//! and, most importantly, restores the node timeout after formation.
//!
//! Before a `spec.config` key is first set on a node, its original value is recorded on the Pod. Removing the
//! key from `spec.config` restores that value, even after an operator restart, because the Pod lives as long
//! as its node.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::certificates::{AUTH_CLIENTS, AUTH_CLIENTS_USER, CertificateLogin};
use crate::model::setting_names::canonical_name;
use crate::model::valkey_config::{is_in_effect, stored_refusal};
use crate::model::{
    Advice, ApiStep, BlockReason, Blocked, NodeReport, NodeStep, Plan, Proposal, Reason, Step, Target,
};
use crate::plan::analysis::settings::{
    NodeSettings, Resolver, Setting, SettingChange, Source, databases_in_use,
};
use crate::plan::analysis::tls::has_loaded;
use crate::resources::tls::secret;
use crate::view::{ClusterView, Member};

pub(crate) fn apply_live_settings(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let resolver = Resolver::new(v);
    let mut refused: BTreeSet<Advice> = databases_in_use(v).into_iter().map(Advice::from).collect();
    for (member, node) in v.responding().filter(|(_, n)| !n.config.is_empty()) {
        let settings = resolver.resolve(member, node);
        apply_own_settings(&settings, &mut plan);
        load_certificates(v, member, node, &mut plan);
        // Report the problem once per Valkey version.
        if let Some(problem) = apply_certificate_login(v, member, node, &mut plan)
            && !plan.blocked.contains(&problem)
        {
            plan.blocked.push(problem);
        }
        refused.extend(apply_requested_settings(&settings, &mut plan));
        restore_saved_settings(&settings, &mut plan);
    }
    // Report all rejected settings at once, so that the user can fix them together.
    if let Some(all) = refused.into_iter().reduce(Advice::followed_by) {
        plan.block(BlockReason::SettingRefused, None, all.causing("spec.config"));
    }
    plan
}

/// Applies the operator's own values, with one step for each group.
fn apply_own_settings(settings: &NodeSettings<'_>, plan: &mut Plan) {
    let NodeSettings { v, member, node, .. } = *settings;
    let mut apply = |sources: &[Source], only_empty: bool, reason: Reason, note: &str| {
        let settings = settings.values_to_set(sources);
        if let Some(on) = member.target().filter(|_| !settings.is_empty()) {
            plan.steps.push(Proposal::new(NodeStep::Configure { on, settings, only_empty }, reason, note));
        }
    };
    let reason = if v.snapshot.recorded.formation_complete { Reason::Settings } else { Reason::Form };
    let state = if node.state_ok {
        "the node is running with different values"
    } else {
        "the node is being prepared"
    };
    apply(&[Source::Cluster], settings.has_low_timeout, reason, state);
    let purpose = "they keep the node within its Pod's memory limit";
    apply(&[Source::Memory, Source::Restore], false, reason, purpose);
    apply(&[Source::Reads], false, Reason::Capacity, "only a replica with data may serve reads");
}

/// Applies the requested values with one step per key, so that a rejected value does not block other keys.
/// Returns the reason for each rejection.
fn apply_requested_settings(settings: &NodeSettings<'_>, plan: &mut Plan) -> Vec<Advice> {
    let NodeSettings { v, member, node, .. } = *settings;
    let mut refused = Vec::new();
    for setting in &settings.all {
        let Setting { key, source: Source::Requested(requester), .. } = setting else { continue };
        let value = match settings.change(setting) {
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
        // A temporary value that equals the spec's is attributed to the spec.
        let is_configured = v.snapshot.desired.config.get(key) == Some(&value);
        let requester = if is_configured { "spec.config" } else { requester };
        plan.steps.push(set_one(on, key, value, format!("{requester} sets {key}")));
    }
    refused
}

/// Restores the original value of each key that is not requested anymore. The saved value is removed once it is in
/// effect, or if another layer decides the key.
fn restore_saved_settings(settings: &NodeSettings<'_>, plan: &mut Plan) {
    let NodeSettings { v, member, .. } = *settings;
    for (key, original) in &member.pod.original_config {
        let setting = settings.all.iter().find(|setting| setting.key == *key);
        let is_requested = setting.is_some_and(|setting| matches!(setting.source, Source::Requested(_)));
        if is_requested || v.snapshot.desired.config.contains_key(key) {
            continue;
        }
        let saved = setting.filter(|setting| setting.source == Source::Saved);
        if let Some(name) = canonical_name(key) {
            // An earlier release recorded the value under an alias.
            save_original(plan, member, name, Some(original), "it was saved under another name");
            save_original(plan, member, key, None, "it was saved under another name");
        } else if let Some(value) = saved.and_then(|saved| settings.value_to_set(saved)) {
            let note = format!("spec.config no longer sets {key}: restore the original value");
            plan.steps.extend(member.target().map(|on| set_one(on, key, value, note)));
        } else {
            save_original(plan, member, key, None, "spec.config no longer sets it");
        }
    }
}

fn set_one(on: Target, key: &str, value: String, note: impl Into<String>) -> Proposal {
    let settings = BTreeMap::from([(key.to_owned(), value)]);
    Proposal::new(NodeStep::Configure { on, settings, only_empty: false }, Reason::Settings, note)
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

/// Makes a node load the published certificates. The files are set in one command, or the certificate would not match
/// its key. The step fails and is retried until the kubelet has updated the files.
///
/// The client certificate setting is always sent along with the files, because that clears the node's
/// TLS session cache. Otherwise clients could resume sessions for five minutes without being verified
/// again (seen on Valkey 9.1.2).
fn load_certificates(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport, plan: &mut Plan) {
    let published = v.snapshot.secrets.certificates.as_ref().and_then(|c| c.published.as_ref());
    let (Some(published), Some(on), true) = (published, member.target(), member.pod.has_certificates) else {
        return;
    };
    // Requiring client certificates would lock the operator out if its certificate has expired.
    let tls =
        v.snapshot.desired.template.tls.as_ref().filter(|_| v.snapshot.certificate_expired_at().is_none());
    let auth = tls.map(|tls| secret::auth_clients(tls.client_auth));
    let mut explanation = "the client certificate policy in the spec changed";
    if !has_loaded(v, node, &published.current) {
        explanation = "new certificates were published";
        let fingerprint = secret::short_fingerprint(&published.current);
        if member.pod.notified_certificates.as_ref() != Some(&fingerprint) {
            let step = ApiStep::NotifyKubelet { pod: member.pod.reference(), of: fingerprint };
            let purpose = "prompt the kubelet to update the files sooner";
            plan.steps.push(Proposal::new(step, Reason::Settings, purpose));
        }
    } else if auth.is_none_or(|auth| is_in_effect(node, AUTH_CLIENTS, auth, &v.snapshot.valkey.applied)) {
        return;
    }
    let mut settings = secret::certificate_settings(&published.current);
    settings.extend(auth.map(|auth| (AUTH_CLIENTS.to_owned(), auth.to_owned())));
    let step = NodeStep::Configure { on, settings, only_empty: false };
    plan.steps.push(Proposal::new(step, Reason::Settings, explanation));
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
    if is_in_effect(node, key, value, &v.snapshot.valkey.applied)
        || (!is_known && login == CertificateLogin::Off)
    {
        return None;
    }
    if !is_known || stored_refusal(node, key, value, &v.snapshot.valkey.applied).is_some() {
        let problem = format!(
            "spec.networking.tls.clientAuth: Valkey {} does not support certificateUser {value} (CN \
             requires 9.0, URI requires 9.1)",
            node.version
        );
        let advice = Advice::new(problem, "change spec.image, or remove certificateUser");
        return Some(Blocked::new(BlockReason::SettingRefused, None, advice));
    }
    plan.steps.push(set_one(on, key, value.to_owned(), "certificate authentication changed in the spec"));
    None
}
