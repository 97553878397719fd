//! Renders the state of an import that is following its source.

use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::import_status::ReadinessReport;
use valkey_cluster_core::api::transfer_status::RestoreStatus;

use super::Tone;
use super::text::{Entry, format_bytes, format_count};

/// The fix for the cluster-incompatible writes in a [`ReadinessReport`].
pub const INCOMPATIBLE_WRITES_REMEDY: &str = "use the same hash tag for all keys in a command or transaction, and \
                                    replace commands that Valkey does not support";

/// Summarizes the source's writes that would fail in cluster mode; `None` if there were none.
pub fn describe_incompatible_writes(report: &ReadinessReport) -> Option<String> {
    let kinds = [
        (report.cross_slot_commands, "cross-slot command"),
        (report.cross_slot_transactions, "cross-slot transaction"),
        (report.unsupported_commands, "unsupported command"),
    ];
    let mut counts = Vec::new();
    for (count, kind) in kinds.into_iter().filter(|(count, _)| *count > 0) {
        counts.push(format_count(usize::try_from(count).unwrap_or(usize::MAX), kind));
    }
    (!counts.is_empty()).then(|| {
        format!("the application has sent writes that will fail on a cluster: {}", counts.join(", "))
    })
}

/// Returns the import's lag in bytes; `None` unless it is following a responsive source.
fn import_lag(restore: &RestoreStatus) -> Option<u64> {
    u64::try_from(restore.lag_bytes?).ok()
}

/// Returns the `status` entries for an import.
pub(super) fn import_entries(restore: &RestoreStatus) -> Vec<Entry> {
    let mut entries = Vec::new();
    if let Some(lag) = import_lag(restore) {
        entries.push(Entry::new(Tone::Busy, "Import", format!("{} behind the source", format_bytes(lag))));
    }
    let Some(import) = &restore.import else { return entries };
    if let Some(problem) = &import.source_problem {
        entries.push(Entry::new(Tone::Bad, "Import", problem.as_str()));
    }
    // Show the last error only once the import has recovered and reports a lag again. Until then, a condition already
    // reports the error.
    let last_error = restore.last_error.as_ref().filter(|_| restore.lag_bytes.is_some());
    if let Some(why) = import.last_restart.as_ref().or(last_error) {
        entries.push(Entry::new(Tone::Busy, "Import", format!("a previous attempt stopped: {why}")));
    }
    match describe_incompatible_writes(&import.readiness) {
        Some(summary) => entries.push(Entry::new(Tone::Bad, "Writes", summary)),
        None => entries.push(Entry::new(Tone::Good, "Writes", "none so far would fail on a cluster")),
    }
    entries.extend(
        import.readiness.examples.iter().map(|example| Entry::new(Tone::Bad, "Example", example.as_str())),
    );
    entries
}

/// Returns the user's next step for an import that is following its source.
pub(super) fn import_action(cluster: &ValkeyCluster) -> Option<Entry> {
    let (server, restore) =
        (cluster.spec.restore.as_ref()?.server.as_ref()?, cluster.status.as_ref()?.restore.as_ref()?);
    let cutover_command = format!(
        "kubectl valkey import cut {} -n {}",
        cluster.name_any(),
        cluster.namespace().unwrap_or_default()
    );
    if restore
        .import
        .as_ref()
        .is_some_and(|import| import.source_problem.is_some() || import.cut_over_refused.is_some())
    {
        let action = format!(
            "fix this on the source; only if the source is permanently lost, run: {cutover_command} --force"
        );
        return Some(Entry::new(Tone::Bad, "Action", action));
    }
    (server.follow && import_lag(restore).is_some()).then(|| {
        Entry::new(Tone::Busy, "Action", format!("stop writing to the source, then run: {cutover_command}"))
    })
}
