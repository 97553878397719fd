//! Computes the recorded state: the status fields that later passes act on.
//!
//! A new field gets a line in [`next_record`], which computes it, and one in [`recorded_state`], which reads it back
//! into the snapshot. If either needs more than a line, both functions go in a file named after the field.

pub(crate) mod backup;
pub(crate) mod balance;
pub(crate) mod copies;
mod hand_over;
mod history;
mod import;
mod in_sync;
mod journal;
pub(crate) mod losses;
mod minority_timeout;
mod nodes;
mod origin;
mod pass;
mod read;
mod restore;
mod rewind;
mod topology;
pub(crate) mod transfer_runs;
mod verification;
pub mod working_spec;

use super::analysis::addresses::endpoints::seed_endpoint;
use super::analysis::faults::fault_warnings;
use super::analysis::{generated_secrets, purge};
use crate::api::reported_status::Reported;
use crate::api::status::DataLoss;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::model::{ApiStep, DataLayout, Outcome, Step, StepKind, StepResult};
use crate::resources::rollout::canary::stable_image;

pub use hand_over::hand_over_request;
pub use in_sync::{in_sync_status, recorded_in_sync};
pub use origin::origin_of;
pub use pass::FinishedPass;
pub use read::{has_same_recorded_state, recorded_state};

/// The recorded state after a pass.
pub struct Record {
    /// The recorded fields. The report fills in the others.
    pub status: ValkeyClusterStatus,
    /// The data losses that the pass has added to `status.lastLoss`.
    pub(crate) losses: Vec<losses::Loss>,
}

/// Returns the recorded state after a pass.
///
/// `cluster` supplies the working specs, which stay as they are without it. `known_loss` is the latest data loss that
/// this process knows of, which it may have been unable to write.
pub fn next_record(
    pass: &FinishedPass<'_>,
    cluster: Option<&ValkeyCluster>,
    known_loss: Option<&DataLoss>,
) -> Record {
    let (s, v, last) = (pass.snapshot, &pass.view, pass.last);
    let backup = backup::backup_status(pass);
    let newest_backup = backup.as_ref().and_then(|status| backup::newest_backup(s, status));
    let (restore, ended_load) = restore::restore_status(pass);
    let rewind = rewind::rewind_status(pass, restore.is_none());
    let (ended_load, load_loss) = ended_load.map(|ended| (ended.status, ended.loss)).unzip();
    let mut losses = losses::new_losses(pass);
    losses.extend(load_loss.flatten());
    // A loss from this pass wins, even if clock skew gave an earlier loss a later timestamp.
    let changed_loss = losses::last_loss(last.last_loss.as_ref(), &losses, newest_backup, s.now)
        .map(|loss| losses::with_refill_result(loss, ended_load.as_ref()))
        .filter(|loss| last.last_loss.as_ref() != Some(loss));
    let (last_working_spec, earlier_specs) = match cluster {
        Some(cluster) => working_spec::working_specs(cluster, s, last),
        None => (last.last_working_spec.clone(), last.earlier_specs.clone()),
    };
    let known_faults = fault_warnings(v).into_iter().map(|fault| fault.id).collect();
    let oldest_version = v.responding().map(|(_, node)| node.version).min();
    let mut status = ValkeyClusterStatus {
        formed: last.formed
            || s.recorded.formation_started
            || pass.succeeded().any(|step| step.kind() == StepKind::MarkFormed),
        defaults: s.desired.defaults,
        addresses: s.desired.access.addresses,
        endpoints: external_endpoints(pass),
        shape: purged_layout(pass).or_else(|| purge::layout_to_record(v)).map(|layout| layout.to_string()),
        image: stable_image(s).map(str::to_owned),
        version: oldest_version.map(|version| version.to_string()).or_else(|| last.version.clone()),
        topology: topology::cluster_topology(pass),
        nodes: nodes::node_records(v),
        minority_timeout_ms: Some(minority_timeout::minority_timeout_ms(v)),
        // Only the `RecordInSync` step changes this field.
        in_sync: last.in_sync.clone(),
        copies: copies::copies_status(pass, newest_backup),
        balance: balance::balance_status(pass),
        hand_over: hand_over::hand_over_status(v),
        functions: s.valkey.functions.common_state(),
        generated_secrets: generated_secrets::rotations_to_record(s),
        last_loss: changed_loss.or_else(|| known_loss.or(last.last_loss.as_ref()).cloned()),
        restore: restore::closed_for_rewind(v, rewind.as_ref()).or(restore),
        last_restore: ended_load.or_else(|| last.last_restore.clone()),
        last_verification: verification::ended_verification(pass).or_else(|| last.last_verification.clone()),
        reported: Reported { known_faults, ..Reported::default() },
        backup,
        rewind,
        last_working_spec,
        earlier_specs,
        ..ValkeyClusterStatus::default()
    };
    status.history = history::history(pass, &status, &losses);
    Record { status, losses }
}

/// Whether it is safe to write the status after these steps. False after a failed `PurgeKeys` step (which deletes
/// all keys), because it may have recorded the purge in the status before failing. Writing this pass's status could
/// erase that record before the next pass reads it.
pub fn can_write_status(results: &[StepResult]) -> bool {
    let mut purges = results.iter().filter(|result| result.proposal.step.kind() == StepKind::PurgeKeys);
    !purges.any(|purge| matches!(purge.outcome, Outcome::Failed(_)))
}

/// Returns the new value for `status.shape` if this pass deleted all keys (`spec.purgeKeysOnRebalance`).
fn purged_layout(pass: &FinishedPass<'_>) -> Option<DataLayout> {
    pass.succeeded().find_map(|step| match step {
        Step::Api(ApiStep::PurgeKeys { shape, .. }) => Some(shape.clone()),
        _ => None,
    })
}

/// Returns the endpoints for external clients. Keeps the previous value while members are being
/// replaced or a spec change is in progress.
fn external_endpoints(pass: &FinishedPass<'_>) -> Vec<String> {
    match seed_endpoint(&pass.view) {
        Some(endpoint) => vec![endpoint.to_string()],
        None if pass.snapshot.desired.access.external.is_some() => pass.last.endpoints.clone(),
        None => Vec::new(),
    }
}
