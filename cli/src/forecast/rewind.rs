//! Describes the writes that a rewind would discard. Does no I/O.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::annotations::REWIND;
use valkey_cluster_core::plan::analysis::rewind::new_request;
use valkey_cluster_core::plan::record::recorded_state;

use crate::render::journal::JournalView;
use crate::render::text::{cluster_arguments, format_age, format_duration};

/// Returns the warnings to show before rewinding to `to`.
///
/// # Errors
/// If the status shows that the operator would reject the rewind.
pub fn describe_discarded(
    cluster: &ValkeyCluster,
    to: Timestamp,
    now: Timestamp,
) -> Result<Vec<String>, String> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let Some(journal) = cluster.status.as_ref().and_then(JournalView::of) else {
        return Err(format!(
            "{name} has no continuous backup, so it cannot be rewound; restore a backup into a new cluster instead"
        ));
    };
    if to > now {
        return Err(format!("{to} is in the future; check its time zone"));
    }
    if journal.is_outside_windows(to) {
        return Err(format!(
            "{to} is outside the recovery windows; list them with: kubectl valkey backup list {}",
            cluster_arguments(cluster)
        ));
    }
    let mut warnings = vec![format!(
        "This discards all writes to {name} in namespace {namespace} since {to}, which was {} ago.",
        format_age(to, now)
    )];
    for flush in
        journal.flushes().iter().filter(|flush| flush.before.parse().is_ok_and(|at: Timestamp| at >= to))
    {
        warnings.push(format!("That includes the {} just after {}.", flush.command, flush.before));
    }
    warnings.push(format!(
        "Clients get errors {}. A second rewind can bring the writes back.",
        describe_downtime(cluster, to)
    ));
    Ok(warnings)
}

/// Says for how long a rewind to `to` closes the cluster, with an estimate if the status has one.
fn describe_downtime(cluster: &ValkeyCluster, to: Timestamp) -> String {
    let journal = cluster.status.as_ref().and_then(JournalView::of);
    let estimate = match journal.and_then(|journal| journal.downtime_seconds(to)) {
        Some((likely, highest)) if highest > 2 * likely => format!(
            ", which takes about {} (up to {} if writes came in bursts)",
            format_duration(likely),
            format_duration(highest)
        ),
        Some((likely, _)) => format!(", which takes about {}", format_duration(likely)),
        None => String::new(),
    };
    format!("until the data is loaded{estimate}")
}

/// Returns a note if a manifest sets the rewind annotation.
pub(super) fn for_change(old: &ValkeyCluster, new: &ValkeyCluster) -> Option<String> {
    let last = old.status.as_ref().and_then(|status| recorded_state(status).rewind);
    match new_request(new.annotations().get(REWIND)?, &old.uid()?, last.as_ref()) {
        Ok(request) => {
            let to = Timestamp::from_millisecond(request?.to.0).ok()?;
            let downtime = describe_downtime(old, to);
            Some(format!(
                "the {REWIND} annotation discards all writes since {to}, and clients get errors {downtime}"
            ))
        }
        Err(why) => Some(format!("the {REWIND} annotation is ignored because {why}")),
    }
}
