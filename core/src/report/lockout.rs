//! Problems that lock the operator or clients out of running nodes. They are reported first, because
//! they explain the other problems.

use super::types::Problem;
use crate::api::StatusReason;
use crate::api::convert::api_time;
use crate::model::{Advice, Observed, ProbeFailure};
use crate::resources::valkey_conf::SOCKET;
use crate::view::{ClusterView, Member};

/// Reports an expired certificate.
pub(super) fn expired_certificate(v: &ClusterView<'_>) -> Option<Problem> {
    let at = api_time(v.snapshot.certificate_expired_at()?).0;
    let is_renewed = v.snapshot.secrets.certificates.as_ref()?.wanted.is_ok();
    let remedy = match v.all_members().find(|member| rejects_handshake(member)) {
        Some(member) if is_renewed => format!(
            "if the nodes do not trust the new CA, let the operator in by running this on each Pod: kubectl exec {} \
             -n {} -c server -- valkey-cli -s {SOCKET} config set tls-auth-clients no",
            member.pod.name, v.snapshot.desired.key.namespace
        ),
        Some(_) | None => "the operator loads a renewed one from the TLS Secret".to_owned(),
    };
    let problem = format!(
        "The nodes' certificate or its CA expired at {at}, so new connections fail, but no data is lost"
    );
    Some(Problem::new(StatusReason::CertificateRefused, Advice::new(problem, remedy)))
}

/// Whether the operator cannot log in to this member, which says nothing about its health.
pub(super) fn is_locked_out(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    !v.snapshot.secrets.credentials_known || rejects_handshake(member)
}

fn rejects_handshake(member: &Member<'_>) -> bool {
    member.pod.has_certificates
        && matches!(member.observed, Observed::Unreachable(ProbeFailure::Auth | ProbeFailure::Reset))
}
