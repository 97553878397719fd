//! TLS mode: whether the nodes use plain text or TLS, and the step that switches all of them at
//! once.
//!
//! The mode is derived from the observed members; no phase is stored:
//!
//! - A member without certificates can only use plain text. As long as there is one, all nodes use
//!   plain text.
//! - A new node starts with TLS and is switched to the mode of the cluster before it is introduced.
//! - When all members have certificates and the spec asks for TLS, all nodes are switched at once.
//! - When the spec no longer asks for TLS, all nodes are switched back first and then replaced.
//!
//! While the switch is in progress, nodes in different modes cannot communicate. No failover happens during
//! that time (see docs/contribute/valkey-behaviour.md), so another operator process can finish an interrupted
//! switch.

use crate::model::quantity::format_count;
use crate::model::{NodeStep, Plan, Proposal, Reason, Stage, TlsMode, Waiting};
use crate::plan::analysis::tls::{current_tls_mode, members_not_in_mode, switch_obstacle, target_tls_mode};
use crate::view::ClusterView;

pub(crate) fn switch_tls_mode(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let (goal, current) = (target_tls_mode(v), current_tls_mode(v));
    // Switch each new node that has not joined yet to the cluster's current mode.
    for on in members_not_in_mode(v, current).filter(|(m, _)| m.is_unused()).filter_map(|(m, _)| m.target()) {
        let note = format!("the cluster uses {current}");
        plan.steps.push(Proposal::new(
            NodeStep::SwitchTlsMode { on: vec![on], to: current },
            Reason::Capacity,
            note,
        ));
    }
    let members: Vec<_> = members_not_in_mode(v, goal).filter(|(m, _)| !m.is_unused()).collect();
    if members.is_empty() {
        plan.waiting.extend(wait_for_members_without_tls(v));
        return plan;
    }
    // The certificate problem is already reported, and waiting will not fix it.
    if current != goal && v.snapshot.secrets.certificates.as_ref().is_some_and(|c| c.wanted.is_err()) {
        return plan;
    }
    let message = if let Some(why) = switch_obstacle(v, goal).filter(|_| current != goal) {
        why
    } else {
        let on = members.iter().filter_map(|(m, _)| m.target()).collect();
        let note = match goal {
            TlsMode::Tls => "the spec enables TLS, and every member has certificates",
            TlsMode::Plain if v.snapshot.desired.template.tls.is_some() => "a member has no certificates",
            TlsMode::Plain => "the spec no longer enables TLS",
        };
        plan.steps.push(Proposal::new(NodeStep::SwitchTlsMode { on, to: goal }, Reason::Settings, note));
        format!("Switching {} to {goal}", format_count(members.len(), "node"))
    };
    plan.wait(None, Stage::SwitchingTls, message);
    plan
}

/// Reports a wait while the last members without certificates are stopping. Otherwise the plan could
/// look finished even though the nodes have not switched to TLS.
fn wait_for_members_without_tls(v: &ClusterView<'_>) -> Option<Waiting> {
    let is_certificate_valid = v.snapshot.secrets.certificates.as_ref().is_some_and(|c| c.wanted.is_ok());
    let without_certificates: Vec<_> =
        v.responding().filter(|(m, _)| !m.pod.has_certificates && !m.is_unused()).collect();
    let are_all_stopping = without_certificates.iter().all(|(m, _)| m.is_stopping());
    let (m, _) = without_certificates
        .first()
        .filter(|_| are_all_stopping && is_certificate_valid && v.snapshot.desired.template.tls.is_some())?;
    let message = format!("TLS change is waiting for {} to terminate: it has no certificates", m.pod.name);
    Some(Waiting { shard: None, stage: Stage::SwitchingTls, message })
}
