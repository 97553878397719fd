//! Readiness gate: a Pod is Ready only while its node has joined the cluster, is in sync and is
//! known to the slot owners.
//!
//! The gate is closed only because of a reply, never because a reply is missing. Otherwise an
//! operator without network would remove every Pod from the Service. The gates of replicas do not
//! change either while their primary does not reply.
//!
//! During the formation no gate is written: some nodes still run with the low node-timeout, which
//! must be restored before the first client writes.

use crate::model::{ApiStep, Plan, Proposal, Reason};
use crate::plan::analysis::members::check_serving;
use crate::plan::analysis::settings::host_names;
use crate::plan::analysis::users::UserRules;
use crate::plan::analysis::{external, reach};
use crate::view::ClusterView;

pub(crate) fn set_readiness_gates(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    let user_rules = UserRules::new(v);
    let by_name = host_names::are_wanted(v);
    for (member, node) in v.responding().filter(|(m, _)| m.is_staying()) {
        if v.primary(member.pod.shard).is_none() {
            continue;
        }
        let mut verdict = check_serving(v, &user_rules, member, node);
        // A member that is already in service stays in service while this changes.
        if by_name && member.pod.gate != Some(true) && host_names::needs_switch(v, by_name, member, node) {
            verdict = verdict.and(Err("it does not refer clients to host names yet"));
        }
        if member.pod.gate != Some(true) && !reach::has_stable_address(v, member) {
            verdict = verdict.and(Err("it has no stable address yet"));
        }
        if external::ignores_ports(v, node.version) {
            verdict = verdict.and(Err("its version cannot refer clients to the outside ports"));
        }
        let ready = verdict.is_ok();
        if member.pod.gate == Some(ready) || (member.pod.gate.is_none() && !ready) {
            continue;
        }
        let pod = member.pod;
        let note = verdict.err().unwrap_or("joined, in sync and known to all primaries");
        plan.steps.push(Proposal::new(
            ApiStep::SetGate { pod: pod.reference(), ready },
            Reason::Report,
            note,
        ));
    }
    plan
}
