//! Applies the Secret, `ConfigMap`, Service and other non-Pod objects from the spec before any Pod needs
//! them.

use crate::model::{Advice, ApiStep, BlockReason, Object, Plan, Proposal, Reason};
use crate::resources::labels::secret_name;
use crate::view::ClusterView;

pub(crate) fn apply_objects(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if let Some(conflict) = &v.snapshot.kubernetes.conflicting_manager {
        plan.block(BlockReason::ForeignOperator, None, conflict.clone());
    }
    for read in &v.snapshot.kubernetes.failed_reads {
        plan.block(BlockReason::Unreadable, None, read.message.clone());
    }
    for object in &v.snapshot.kubernetes.outdated_objects {
        let note = match object {
            Object::Secret if are_credentials_lost(v) => {
                let problem = format!(
                    "Secret {} is missing or has no usable _operator password, but running Pods use its passwords",
                    secret_name(&v.snapshot.desired.key.name)
                );
                let next = "restore it, or set a new password on the nodes; they keep serving meanwhile";
                plan.block(BlockReason::CredentialsLost, None, Advice::new(problem, next).joined_by(": "));
                continue;
            }
            Object::Secret => "the system users need passwords before a node starts",
            Object::ConfigMap => "the configuration differs from the spec",
            Object::Service => "the Service differs from the spec",
            Object::Policy => "the allowed clients differ from the spec",
            Object::Budget => "the disruption budgets differ from the spec",
            Object::Endpoints => "the stable addresses or the members have changed",
        };
        plan.steps.push(Proposal::new(ApiStep::Apply(*object), Reason::Settings, note));
    }
    plan
}

/// Whether the Secret is missing while Pods run with its passwords. New passwords would lock the
/// operator out of these nodes.
fn are_credentials_lost(v: &ClusterView<'_>) -> bool {
    !v.snapshot.secrets.credentials_known
        && v.all_members().any(|m| m.pod.phase == crate::model::Phase::Running)
}
