//! Mistakes that the spec alone shows, and that keep clients or backups from working while the
//! cluster is Ready. `status`, `check` and `plan` all show them. Pure.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::acl::Passwords;
use valkey_cluster_core::model::certificates::CertificateLogin;
use valkey_cluster_core::model::external::ExternalMode;

/// A mistake, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// What is wrong.
    pub problem: String,
    /// The next step.
    pub next: String,
}

impl Advice {
    fn new(problem: impl Into<String>, next: &str) -> Self {
        Self { problem: problem.into(), next: next.to_owned() }
    }
}

/// Returns the advice for a spec. `clients` are the peers that may connect; `None` means all.
pub fn spec_advice(desired: &Desired, clients: Option<&[NetworkPolicyPeer]>) -> Vec<Advice> {
    let all = [
        nobody_can_log_in(desired),
        clients.and_then(|clients| outside_is_not_admitted(desired, clients)),
        step_is_too_large(desired),
    ];
    all.into_iter().flatten().collect()
}

/// Returns what a list of `clients` leaves open: the spec does not say which Pods the gateway has.
pub fn unchecked_gateway(desired: &Desired, clients: Option<&[NetworkPolicyPeer]>) -> Option<String> {
    let has_gateway = matches!(desired.access.external.as_ref()?.mode, ExternalMode::Sni(_));
    (has_gateway && clients.is_some())
        .then(|| "whether allowedClients admits the Pods of the gateway, as outside clients need".to_owned())
}

/// Returns the peers that the spec admits; `None` if it names none.
pub fn clients_of_spec(desired: &Desired) -> Option<&[NetworkPolicyPeer]> {
    Some(desired.allowed_clients.as_slice()).filter(|clients| !clients.is_empty())
}

fn nobody_can_log_in(desired: &Desired) -> Option<Advice> {
    let by_certificate = desired.template.client_certificates.login != CertificateLogin::Off;
    let mut enabled = desired.users.values().filter(|user| user.enabled);
    if !desired.users.contains_key("default")
        || enabled.any(|user| by_certificate || user.passwords != Passwords::None)
    {
        return None;
    }
    Some(Advice::new(
        "no client can log in: spec.users has no enabled user with a password",
        "add a user with a passwordSecret to spec.users",
    ))
}

fn outside_is_not_admitted(desired: &Desired, clients: &[NetworkPolicyPeer]) -> Option<Advice> {
    let mode = desired.access.external.as_ref()?.mode;
    if matches!(mode, ExternalMode::Sni(_)) || clients.iter().any(|peer| peer.ip_block.is_some()) {
        return None;
    }
    Some(Advice::new(
        "allowedClients admits only Pods, so a network that enforces NetworkPolicies drops the clients outside Kubernetes",
        "add an ipBlock with the addresses of the workers to spec.networking.allowedClients, or to another NetworkPolicy",
    ))
}

/// A schedule such as `*/90 * * * *` is valid, but means every hour.
fn step_is_too_large(desired: &Desired) -> Option<Advice> {
    let schedule = desired.backup.as_ref()?.schedule.as_ref()?;
    let fields = schedule.split_whitespace().zip([(60, "hour"), (24, "day")]);
    for (field, (values, period)) in fields {
        let step = field.split_once('/').and_then(|(_, step)| step.parse::<u32>().ok());
        if step.is_some_and(|step| step > values) {
            return Some(Advice::new(
                format!(
                    "{field} in spec.backup.schedule matches once in every {period}, because a step starts again there"
                ),
                "for a longer interval, write a schedule such as \"@every 90m\"",
            ));
        }
    }
    None
}
