//! Generated Secrets: creates them, keeps their connection details current, and rotates their passwords.
//!
//! Applications see a new password only after every node accepts it.

use crate::model::acl::password_digests;
use crate::model::generated_secret::{GeneratedSecret, SecretChange};
use crate::model::{ApiStep, Plan, Proposal, Reason};
use crate::plan::analysis::generated_secrets::{current_details, is_rotation_requested, may_create_secret};
use crate::plan::analysis::liveness::may_serve_unseen;
use crate::view::ClusterView;

pub(crate) fn write_generated_secrets(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    for (user, state) in &s.secrets.generated {
        let (change, note) = match state {
            GeneratedSecret::Missing if may_create_secret(s, user) => {
                (SecretChange::Create(current_details(v, None)), "generated a password")
            }
            GeneratedSecret::Present { next: Some(next), .. } if is_accepted_everywhere(v, user, next) => {
                (SecretChange::FinishRotation(next.clone()), "published the new password")
            }
            GeneratedSecret::Present { rotation, earlier_rotations, next: None, .. }
                if is_rotation_requested(s, rotation, earlier_rotations) =>
            {
                (SecretChange::StartRotation, "started a password rotation")
            }
            GeneratedSecret::Present { details, is_outdated, .. } => {
                let current = current_details(v, Some(*details));
                if current == *details && !is_outdated {
                    continue;
                }
                (SecretChange::Refresh(current), "updated the connection details")
            }
            GeneratedSecret::Missing | GeneratedSecret::Foreign => continue,
        };
        let step = ApiStep::WriteUserSecret { user: user.clone(), change };
        plan.steps.push(Proposal::new(step, Reason::Settings, note));
    }
    plan
}

fn is_accepted_everywhere(v: &ClusterView<'_>, user: &str, digest: &str) -> bool {
    v.all_members().all(|member| match member.node() {
        Some(node) => {
            let acl_line = node.users.as_ref().and_then(|users| users.get(user));
            acl_line.is_some_and(|acl_line| password_digests(acl_line).any(|accepted| accepted == digest))
        }
        None => !may_serve_unseen(v, member),
    })
}
