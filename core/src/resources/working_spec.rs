//! Chooses the spec to reconcile. The operator falls back to specs that have worked, so a bad spec change does not block
//! failovers or repairs.
//!
//! They are stored as JSON in the status. If they were in a `ConfigMap`, anyone who could edit that could bypass
//! admission policies on the spec.

use super::template_fields::{Fields, with_template_of};
use crate::api::working_spec::{parse, with_current_pause};
use crate::api::{ValkeyCluster, ValkeyClusterSpec, ValkeyClusterStatus, desired_with};
use crate::model::{CreationDefaults, Desired, SpecSource};

/// Returns the spec to reconcile. With a `depth` above 0, a repair is waiting for Pods that do not start, and the
/// Pod template is the one that many changes back.
///
/// # Errors
/// Returns a user-facing message if the spec is invalid and there is no fallback.
pub fn choose(
    cluster: &ValkeyCluster,
    status: Option<&ValkeyClusterStatus>,
    defaults: Option<CreationDefaults>,
    depth: usize,
) -> Result<Desired, String> {
    let convert = |spec: &ValkeyClusterSpec| desired_with(&cluster.metadata, spec, defaults);
    let stored = parse(status.and_then(|status| status.last_working_spec.as_deref()));
    let current = match convert(&cluster.spec) {
        Ok(current) => current,
        Err(why) => {
            let (spec, source) = match stored {
                Some(stored) => (with_current_pause(cluster, stored), SpecSource::LastWorking(why.clone())),
                None if status.is_some_and(|status| status.formed) => {
                    (without_pod_fragments(&cluster.spec), SpecSource::Partial(why.clone()))
                }
                None => return Err(why),
            };
            return convert(&spec).map(|fallback| Desired { source, ..fallback }).or(Err(why));
        }
    };
    let mut previous = Vec::from_iter(previous_template(cluster, stored.as_ref()));
    let source = if previous.is_empty() { SpecSource::Current } else { SpecSource::UntriedTemplate };
    for earlier in status.iter().flat_map(|status| &status.earlier_specs) {
        previous.extend(previous_template(cluster, parse(Some(earlier)).as_ref()));
    }
    let depth = depth.min(previous.len());
    let has_earlier_template = depth < previous.len();
    let chosen = previous.into_iter().take(depth).next_back();
    Ok(match chosen.and_then(|spec| convert(&spec).ok()) {
        Some(chosen) => Desired { source: SpecSource::PreviousTemplate, has_earlier_template, ..chosen },
        None => Desired { source, has_earlier_template, ..current },
    })
}

/// Builds a fallback for a formed cluster by omitting the fields that embed parts of a Pod spec, which the CRD does
/// not fully validate. Used when no working spec is stored, as when the spec became invalid under a release without
/// `status.lastWorkingSpec`.
fn without_pod_fragments(spec: &ValkeyClusterSpec) -> ValkeyClusterSpec {
    ValkeyClusterSpec { containers: Vec::new(), exporter: None, scheduling: None, ..spec.clone() }
}

/// Returns the current spec with the stored Pod template, if the templates differ.
fn previous_template(
    cluster: &ValkeyCluster,
    stored: Option<&ValkeyClusterSpec>,
) -> Option<ValkeyClusterSpec> {
    // Never fall back with `purgeKeysOnRebalance`, where every template change deletes all keys.
    let stored = stored.filter(|stored| **stored != cluster.spec && !cluster.spec.purge_keys_on_rebalance)?;
    let spec = with_template_of(&cluster.metadata, &cluster.spec, stored, Fields::All);
    (spec != cluster.spec).then_some(spec)
}
