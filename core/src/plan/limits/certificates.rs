//! A Pod with TLS cannot start without a certificate, so none is created until there is a usable one.

use super::review::Review;
use crate::model::{BlockReason, StepKind};
use crate::view::ClusterView;

pub(super) fn require_certificate(v: &ClusterView<'_>, review: &mut Review<'_>) {
    if v.snapshot.desired.template.tls.is_none() {
        return;
    }
    let Some(certificates) = &v.snapshot.secrets.certificates else { return };
    if certificates.published.is_some() {
        // New Pods mount the published certificate, even if its renewal is unusable.
        return;
    }
    if let Err(problem) = &certificates.wanted {
        review.block_if(BlockReason::CertificateRefused, &problem.into(), |proposal| {
            proposal.step.kind() == StepKind::CreatePod
        });
    }
}
