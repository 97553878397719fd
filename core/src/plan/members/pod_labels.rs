//! Maintains the metadata of running Pods: the anti-affinity label, the role label, and the labels and
//! annotations from the spec.

use crate::model::pod::RoleLabel;
use crate::model::{ApiStep, Phase, Plan, Pod, Proposal, Reason};
use crate::plan::analysis::members::is_deposed;
use crate::plan::analysis::replacement_backoff::is_kept_for_diagnosis;
use crate::plan::analysis::shards::has_slots;
use crate::resources::metadata::encode_added;
use crate::view::ClusterView;

/// Labels the members that the scheduler's anti-affinity applies to, if a shard's copies must be kept
/// apart.
///
/// Required anti-affinity is symmetric: an existing Pod repels new Pods that its term selects. A
/// departing member therefore loses the label. Its replacement is created without the label and gets it
/// here once it is scheduled.
pub(crate) fn set_anti_affinity_labels(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.desired.template.scheduling.is_strict() {
        return plan;
    }
    for m in v.all_members().filter(|m| !matches!(m.pod.phase, Phase::Finished { .. })) {
        let needs_label = m.is_staying() && v.replacement_reason(m).is_none();
        let can_update = m.pod.worker.is_some() || !needs_label;
        if m.pod.placement.has_anti_affinity_label != needs_label && can_update {
            let note =
                if needs_label { "keep other copies away" } else { "its replacement may share its worker" };
            plan.steps.push(Proposal::new(
                ApiStep::SetAntiAffinityLabel { pod: m.pod.reference(), counts: needs_label },
                Reason::Report,
                note,
            ));
        }
    }
    plan
}

/// Keeps the role label up to date, so that exactly one Pod per shard is labelled `primary`.
///
/// The selector of the scale subresource includes this label, because an autoscaler takes the number of
/// matching Pods as the current scale, which must be the number of shards.
pub(crate) fn set_role_labels(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    for (shard, members) in v.shards() {
        // Leave the labels unchanged while the shard's primary is unresponsive.
        let primary_uid = v.primary(shard).map(|(m, _)| &m.pod.uid);
        if has_slots(v, shard) && primary_uid.is_none() {
            continue;
        }
        for m in members.iter().filter(|m| m.is_staying() || is_kept_for_diagnosis(v, m)) {
            let (role, note) = if Some(&m.pod.uid) == primary_uid {
                (Some(RoleLabel::Primary), "primary of its shard")
            } else if is_deposed(v, m) {
                (Some(RoleLabel::Deposed), "it was replaced as the primary while it was unresponsive")
            } else {
                (None, "not the primary of its shard")
            };
            if m.pod.role_label != role {
                let step = ApiStep::SetRole { pod: m.pod.reference(), role };
                plan.steps.push(Proposal::new(step, Reason::Report, note));
            }
        }
    }
    plan
}

/// Applies the spec's labels and annotations to running Pods. Also restores a member's identifying
/// labels if a user has changed them.
pub(crate) fn set_spec_metadata(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let spec_metadata = encode_added(&v.snapshot.desired.template.metadata);
    // A fallback may predate labels that the running Pods have had for long.
    let is_stale =
        |pod: &Pod| pod.applied_metadata != spec_metadata && !v.snapshot.desired.source.is_fallback();
    for m in v.all_members().filter(|m| m.is_staying() && (is_stale(m.pod) || m.pod.mislabelled)) {
        let step = ApiStep::SetMetadata { pod: m.pod.reference(), added: spec_metadata.clone() };
        let note = if m.pod.mislabelled {
            "its identifying labels were changed"
        } else {
            "labels and annotations from the spec"
        };
        plan.steps.push(Proposal::new(step, Reason::Report, note));
    }
    plan
}
