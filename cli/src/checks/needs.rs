//! Judges whether the namespace has what the members, the Services and a restore need. Pure.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::StatusReason;

use super::facts::ClusterFacts;
use super::{Finding, Level};
use crate::render::status::remedy_for;
use crate::render::text::format_count;
use crate::trials::Trial;

/// Seconds after which a load balancer without an address is a failure. Clouds take up to a few minutes.
const BALANCER_S: i64 = 300;

pub(super) fn check_needs(found: &ClusterFacts, now: Timestamp) -> Vec<Finding> {
    let name = &found.cluster.name_any();
    let mut all = vec![check_new_pod(name, &found.new_pod)];
    all.extend(found.member_needs.iter().filter_map(|trial| check_reference(name, "the members", trial)));
    all.extend(found.restore_needs.iter().filter_map(|trial| check_reference(name, "spec.restore", trial)));
    if let Some((service, Trial::Refused(why))) = &found.missing_service {
        all.push(
            Finding::new(
                name,
                Level::Failure,
                format!("the Service {service} is missing and cannot be created: {why}"),
            )
            .with_next_step(
                remedy_for(&found.cluster, StatusReason::ApplyFailed.as_str()).unwrap_or_default(),
            ),
        );
    }
    match &found.services {
        Ok(services) => all.extend(check_balancers(name, services, now)),
        Err(why) => all.push(Finding::new(name, Level::Unchecked, format!("Services: {why}"))),
    }
    all
}

fn check_new_pod(name: &str, trial: &Trial) -> Finding {
    match trial {
        Trial::Allowed => Finding::new(name, Level::Ok, "one more Pod is admitted, as a repair needs it"),
        Trial::Refused(why) | Trial::Doubtful(why) => Finding::new(
            name,
            Level::Warning,
            format!("the next repair, upgrade or drain cannot create its Pod: {why}"),
        )
        .with_next_step(
            "raise the quota, create what is missing, or adapt the spec to the policy that refuses the Pod",
        ),
        Trial::NotTried(why) => Finding::new(name, Level::Unchecked, format!("one more Pod: {why}")),
    }
}

/// A refusal has the form `problem; next step`.
pub(super) fn check_reference(name: &str, user: &str, trial: &Trial) -> Option<Finding> {
    let (level, why) = match trial {
        Trial::Allowed => return None,
        Trial::NotTried(why) => return Some(Finding::new(name, Level::Unchecked, why.as_str())),
        Trial::Refused(why) => (Level::Failure, why),
        Trial::Doubtful(why) => (Level::Warning, why),
    };
    let (problem, next) = why.rsplit_once("; ").unwrap_or((why, ""));
    Some(Finding::new(name, level, format!("needed for {user}: {problem}")).with_next_step(next))
}

fn check_balancers(name: &str, services: &[Service], now: Timestamp) -> Option<Finding> {
    let pending: Vec<&Service> = services.iter().filter(|service| awaits_address(service)).collect();
    let oldest = pending.iter().min_by_key(|service| service.creation_timestamp())?;
    let is_late =
        oldest.creation_timestamp().is_some_and(|at| now.as_second() - at.0.as_second() > BALANCER_S);
    let text = format!("no address has been assigned to {}", format_count(pending.len(), "load balancer"));
    let next = format!(
        "check that a controller serves load balancers of this class, or choose the mode SNI or NodePort; see kubectl \
         describe service {} -n {}",
        oldest.name_any(),
        oldest.namespace().unwrap_or_default()
    );
    Some(Finding::new(name, if is_late { Level::Failure } else { Level::Warning }, text).with_next_step(next))
}

fn awaits_address(service: &Service) -> bool {
    let is_balancer = service.spec.as_ref().is_some_and(|spec| spec.type_.as_deref() == Some("LoadBalancer"));
    let addresses =
        service.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    is_balancer && addresses.is_none_or(Vec::is_empty)
}
