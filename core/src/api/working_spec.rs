//! Tracks the last working spec. The operator falls back to it, so a bad spec change does not block
//! failovers or repairs.
//!
//! It is stored as JSON in `status.lastWorkingSpec`. If it were in a `ConfigMap`, anyone who could edit that
//! could bypass admission policies on the spec. The stored Pod template is only updated once a Pod with the new
//! template is in service.

use std::borrow::Cow;

use super::{ValkeyCluster, ValkeyClusterSpec, desired};
use crate::model::spec_source::ProvenTemplate;
use crate::model::{Desired, SpecSource};

/// Maximum size of the stored spec, in bytes. `kubectl apply` has the same limit.
const MAX_STORED_BYTES: usize = 256 << 10;

/// Returns the spec to reconcile. `stored` is `status.lastWorkingSpec`, and `needs_previous_template` is true
/// while a repair is waiting for Pods that do not start.
///
/// # Errors
/// Returns a user-facing message if the spec is invalid and there is no fallback.
pub fn choose(
    cluster: &ValkeyCluster,
    stored: Option<&str>,
    needs_previous_template: bool,
) -> Result<Desired, String> {
    let stored = parse(stored);
    let current = match desired(cluster) {
        Ok(current) => current,
        Err(why) => return fallback_for_invalid_spec(cluster, stored, &why).ok_or(why),
    };
    Ok(match with_stored_template(cluster, stored) {
        Some((_, previous)) if needs_previous_template => {
            Desired { source: SpecSource::PreviousTemplate, ..previous }
        }
        Some(_) => Desired { source: SpecSource::UntriedTemplate, ..current },
        None => current,
    })
}

/// Returns the next value of `status.lastWorkingSpec`, given its current value, `stored`. `source` says which
/// spec was reconciled, and `proven` says which parts of the current Pod template a working Pod already runs.
pub fn to_store(
    cluster: &ValkeyCluster,
    stored: Option<&str>,
    source: &SpecSource,
    proven: ProvenTemplate,
) -> Option<String> {
    let spec = match (source, proven) {
        (SpecSource::LastWorking(_) | SpecSource::Partial(_), _) => return stored.map(str::to_owned),
        (SpecSource::Current, _) | (SpecSource::UntriedTemplate, ProvenTemplate::All) => cluster.spec.clone(),
        (SpecSource::UntriedTemplate, ProvenTemplate::AllButImage) => {
            ValkeyClusterSpec { image: parse(stored)?.image, ..cluster.spec.clone() }
        }
        (SpecSource::UntriedTemplate | SpecSource::PreviousTemplate, _) => {
            with_stored_template(cluster, parse(stored))?.0
        }
    };
    serde_json::to_string(&spec).ok().filter(|text| text.len() <= MAX_STORED_BYTES)
}

/// Returns the cluster, with the last working spec substituted if the current spec is invalid.
pub fn in_effect(cluster: &ValkeyCluster) -> Cow<'_, ValkeyCluster> {
    let stored = parse(cluster.status.as_ref().and_then(|status| status.last_working_spec.as_deref()));
    match stored {
        Some(spec) if desired(cluster).is_err() => {
            Cow::Owned(ValkeyCluster { spec: with_current_pause(cluster, spec), ..cluster.clone() })
        }
        _ => Cow::Borrowed(cluster),
    }
}

/// Copies the current `paused` value into the stored spec, so that a cluster with an invalid spec can
/// still be paused.
fn with_current_pause(cluster: &ValkeyCluster, mut stored: ValkeyClusterSpec) -> ValkeyClusterSpec {
    if cluster.spec.unreadable.is_none() {
        stored.paused = cluster.spec.paused;
    }
    stored
}

fn parse(stored: Option<&str>) -> Option<ValkeyClusterSpec> {
    serde_json::from_str(stored?).ok()
}

fn fallback_for_invalid_spec(
    cluster: &ValkeyCluster,
    stored: Option<ValkeyClusterSpec>,
    why: &str,
) -> Option<Desired> {
    let Some(stored) = stored else { return without_pod_fragments(cluster, why) };
    let spec = with_current_pause(cluster, stored);
    Some(Desired { source: SpecSource::LastWorking(why.to_owned()), ..desired_with_spec(cluster, spec)? })
}

/// Builds a fallback for a formed cluster by omitting the fields that embed parts of a Pod spec, which the CRD does
/// not fully validate. Used when no working spec is stored, as when the spec became invalid under a release without
/// `status.lastWorkingSpec`.
fn without_pod_fragments(cluster: &ValkeyCluster, why: &str) -> Option<Desired> {
    if !cluster.status.as_ref()?.formed {
        return None;
    }
    let spec = ValkeyClusterSpec {
        containers: Vec::new(),
        exporter: None,
        scheduling: None,
        ..cluster.spec.clone()
    };
    Some(Desired { source: SpecSource::Partial(why.to_owned()), ..desired_with_spec(cluster, spec)? })
}

/// Returns the current spec with the stored Pod template, if the templates differ and the combination
/// is valid.
fn with_stored_template(
    cluster: &ValkeyCluster,
    stored: Option<ValkeyClusterSpec>,
) -> Option<(ValkeyClusterSpec, Desired)> {
    // Never fall back with `purgeKeysOnRebalance`, where every template change deletes all keys.
    let stored = stored.filter(|_| !cluster.spec.purge_keys_on_rebalance)?;
    let spec = ValkeyClusterSpec {
        image: stored.image,
        image_pull_secrets: stored.image_pull_secrets,
        modules: stored.modules,
        resources: stored.resources,
        pod_security_context: stored.pod_security_context,
        service_account_name: stored.service_account_name,
        restarted_at: stored.restarted_at,
        scheduling: stored.scheduling,
        exporter: stored.exporter,
        containers: stored.containers,
        termination_grace_period_seconds: stored.termination_grace_period_seconds,
        ..cluster.spec.clone()
    };
    if spec == cluster.spec {
        return None;
    }
    let previous = desired_with_spec(cluster, spec.clone())?;
    Some((spec, previous))
}

fn desired_with_spec(cluster: &ValkeyCluster, spec: ValkeyClusterSpec) -> Option<Desired> {
    desired(&ValkeyCluster { metadata: cluster.metadata.clone(), spec, status: None }).ok()
}
