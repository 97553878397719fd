//! Checks whether a change fits within the namespace's resource quotas. Does no I/O.

use k8s_openapi::api::core::v1::ResourceQuota;
use kube::ResourceExt as _;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::quantity::{format_binary, parse_thousandths};
use valkey_cluster_core::resources::needs::{Needs, Purpose, Usage};

/// A cluster's quota usage. The default is zero, for a cluster that does not exist yet.
#[derive(Default)]
pub struct Footprint {
    /// The whole cluster's usage while no Pod is being replaced.
    steady_state: Usage,
    /// The usage of a single member Pod.
    member: Usage,
}

impl Footprint {
    /// Computes a cluster's quota usage.
    pub fn of(desired: &Desired, needs: &Needs) -> Self {
        let mut member = Usage::default();
        for needed in needs.pods.iter().filter(|needed| needed.purpose == Purpose::Member) {
            member.add_pods(&needed.pod, 1);
        }
        Self { steady_state: needs.steady_state_usage(desired), member }
    }
}

/// The result of the quota check.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct QuotaVerdict {
    /// One message for each quota limit that the change would exceed.
    pub refused: Vec<String>,
    /// Warnings about quotas that would have no room left for a replacement Pod.
    pub notes: Vec<String>,
}

/// Checks a change against the quotas. With `replaces_pods`, each new Pod starts before the old one
/// stops.
///
/// Ignores scoped quotas and `LimitRange` defaults. The Pod dry run covers both.
pub fn check_quotas(
    quotas: &[ResourceQuota],
    before: &Footprint,
    after: &Footprint,
    replaces_pods: bool,
) -> QuotaVerdict {
    let mut verdict = QuotaVerdict::default();
    for quota in quotas.iter().filter(|quota| !has_scopes(quota)) {
        let name = quota.name_any();
        for (resource, free) in free_amounts(quota) {
            let growth = after.steady_state.of(resource) - before.steady_state.of(resource);
            let new_pod_usage = after.member.of(resource);
            // The most extra quota needed at once. During a rolling update, that is either at the start (one new Pod)
            // or at the end (all new Pods, plus the last old one).
            let peak =
                if replaces_pods { new_pod_usage.max(growth + before.member.of(resource)) } else { growth };
            if peak > free {
                let [peak, free] = [peak, free].map(|amount| format_amount(resource, amount));
                verdict.refused.push(format!(
                    "the ResourceQuota {name} has {free} left for {resource}, but this requires {peak}; \
                     raise it"
                ));
            } else if growth > 0 && growth + new_pod_usage > free {
                verdict.notes.push(format!(
                    "the ResourceQuota {name} will not have enough {resource} left for the replacement Pod \
                     that every rolling update and drain needs"
                ));
            }
        }
    }
    verdict
}

fn has_scopes(quota: &ResourceQuota) -> bool {
    let Some(spec) = &quota.spec else { return false };
    spec.scope_selector.is_some() || spec.scopes.as_ref().is_some_and(|scopes| !scopes.is_empty())
}

/// Returns the remaining quota for each resource, in milli-units.
fn free_amounts(quota: &ResourceQuota) -> Vec<(&str, i128)> {
    let used = quota.status.as_ref().and_then(|status| status.used.as_ref());
    let mut amounts = Vec::new();
    for (resource, limit) in quota.spec.iter().flat_map(|spec| spec.hard.iter().flatten()) {
        let used = used.and_then(|used| parse_thousandths(&used.get(resource)?.0)).unwrap_or(0);
        if let Some(limit) = parse_thousandths(&limit.0) {
            amounts.push((resource.as_str(), (limit - used).max(0)));
        }
    }
    amounts
}

fn format_amount(resource: &str, thousandths: i128) -> String {
    match u64::try_from(thousandths / 1000) {
        Ok(bytes @ 1..) if resource.ends_with("memory") => format_binary(bytes),
        Ok(units) if thousandths % 1000 == 0 => units.to_string(),
        _ => format!("{thousandths}m"),
    }
}
