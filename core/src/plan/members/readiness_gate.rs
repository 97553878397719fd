//! Readiness gate: a Pod is Ready only while its node has joined the cluster, is in sync and is
//! known to the slot owners.
//!
//! The gate is set to false only based on a reply, never on a missing one. Otherwise, an operator that lost
//! its network would remove every Pod from the Service. Replicas' gates also stay unchanged while their
//! primary is unresponsive.
//!
//! No gate is written during formation, because some nodes still use a lowered `cluster-node-timeout`, which
//! speeds up gossip. The normal timeout must be restored before the first client write.

use crate::model::{ApiStep, NodeReport, Plan, Proposal, Reason};
use crate::plan::analysis::addresses::host_names;
use crate::plan::analysis::addresses::{external, reach};
use crate::plan::analysis::members::check_serving;
use crate::plan::analysis::users::UserRules;
use crate::view::{ClusterView, Member};

pub(crate) fn set_readiness_gates(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    let checks = ReadinessChecks {
        view: v,
        user_rules: UserRules::new(v),
        uses_host_names: host_names::are_enabled(v),
    };
    for (member, node) in v.responding().filter(|(m, _)| m.is_staying()) {
        if v.primary(member.pod.shard).is_none() {
            continue;
        }
        let (ready, note) = match checks.check(member, node) {
            Ok(()) => (true, "joined, in sync and known to all primaries"),
            Err(problem) => (false, problem),
        };
        // A gate that was never set counts as not ready.
        if member.pod.gate.unwrap_or(false) != ready {
            let step = ApiStep::SetGate { pod: member.pod.reference(), ready };
            plan.steps.push(Proposal::new(step, Reason::Report, note));
        }
    }
    plan
}

/// The cluster-wide inputs of the readiness check, computed once per pass.
struct ReadinessChecks<'v, 'a> {
    view: &'v ClusterView<'a>,
    user_rules: UserRules<'v, 'a>,
    /// Whether nodes should redirect clients to hostnames.
    uses_host_names: bool,
}

impl<'a> ReadinessChecks<'_, 'a> {
    /// Fails with the first reason why the member must not be Ready.
    fn check(&self, member: &Member<'a>, node: &NodeReport) -> Result<(), &'static str> {
        let v = self.view;
        check_serving(v, &self.user_rules, member, node)?;
        // The address checks apply only until the gate is true: a Ready member stays Ready while its address
        // changes.
        if member.pod.gate != Some(true) {
            if self.uses_host_names && host_names::needs_switch(v, self.uses_host_names, member, node) {
                return Err("it does not redirect clients to hostnames yet");
            }
            if !reach::has_stable_address(v, member) {
                return Err("it has no stable address yet");
            }
        }
        if external::ignores_ports(v, node.version) {
            return Err("its version cannot redirect clients to the external ports");
        }
        Ok(())
    }
}
