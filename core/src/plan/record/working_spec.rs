//! Maintains the specs that have worked, which the operator [falls back to](crate::resources::working_spec).
//!
//! `lastWorkingSpec` gets a new Pod template once that is [proven](ProvenTemplate). The one it replaces moves to
//! `earlierSpecs` until every member has been updated, because a quota or a policy may stop the update at any Pod.

use crate::api::working_spec::parse;
use crate::api::{ValkeyCluster, ValkeyClusterSpec, ValkeyClusterStatus};
use crate::model::spec_source::ProvenTemplate;
use crate::model::{Snapshot, SpecSource};
use crate::resources::template_fields::{Fields, with_template_of};

/// Maximum size of `lastWorkingSpec`, and of all `earlierSpecs` together, in bytes. `kubectl apply` has the same limit.
const MAX_STORED_BYTES: usize = 256 << 10;

/// Maximum number of `earlierSpecs`. There are several if an update is overtaken by the next one.
const MAX_EARLIER_SPECS: usize = 3;

/// Returns `status.lastWorkingSpec` and `status.earlierSpecs` after a pass with this snapshot.
pub(super) fn working_specs(
    cluster: &ValkeyCluster,
    s: &Snapshot,
    last: &ValkeyClusterStatus,
) -> (Option<String>, Vec<String>) {
    let before = last.last_working_spec.as_deref();
    let working = to_store(cluster, before, &s.desired.source, s.proven_template());
    let mut earlier = last.earlier_specs.clone();
    if !s.desired.source.is_fallback() && s.has_only_current_members() {
        earlier.clear();
    } else if s.desired.source == SpecSource::UntriedTemplate
        && let Some(before) = before.filter(|before| has_other_template(cluster, working.as_deref(), before))
    {
        earlier.retain(|spec| spec != before);
        earlier.insert(0, before.to_owned());
        earlier.truncate(MAX_EARLIER_SPECS);
        while earlier.iter().map(String::len).sum::<usize>() > MAX_STORED_BYTES {
            earlier.pop();
        }
    }
    (working, earlier)
}

/// Whether the stored spec `other` leads to other Pods than the stored spec `working`.
fn has_other_template(cluster: &ValkeyCluster, working: Option<&str>, other: &str) -> bool {
    let Some((working, other)) = parse(working).zip(parse(Some(other))) else { return false };
    with_template_of(&cluster.metadata, &working, &other, Fields::All) != working
}

/// Returns the next value of `status.lastWorkingSpec`, given its current value, `stored`. `source` says which
/// spec was reconciled, and `proven` says which parts of the current Pod template are known to work.
pub fn to_store(
    cluster: &ValkeyCluster,
    stored: Option<&str>,
    source: &SpecSource,
    proven: ProvenTemplate,
) -> Option<String> {
    let with_stored =
        |fields| Some(with_template_of(&cluster.metadata, &cluster.spec, &parse(stored)?, fields));
    let spec = match (source, proven) {
        (SpecSource::LastWorking(_) | SpecSource::Partial(_), _) => return stored.map(str::to_owned),
        (SpecSource::Current, _) | (SpecSource::UntriedTemplate, ProvenTemplate::All) => cluster.spec.clone(),
        (SpecSource::UntriedTemplate, ProvenTemplate::AllButImage) => {
            ValkeyClusterSpec { image: parse(stored)?.image, ..cluster.spec.clone() }
        }
        (SpecSource::UntriedTemplate, ProvenTemplate::Revision) => with_stored(Fields::OutsideRevision)?,
        (SpecSource::UntriedTemplate | SpecSource::PreviousTemplate, _) => with_stored(Fields::All)?,
    };
    serde_json::to_string(&spec).ok().filter(|text| text.len() <= MAX_STORED_BYTES)
}
