//! `import cut`: cuts over an import that is following its source, and waits until the cluster is
//! Ready.

use anyhow::Result;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tokio::time::Instant;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::import_status::{ImportStatus, ReadinessReport};
use valkey_cluster_core::api::transfer_status::LastRestore;
use valkey_cluster_core::model::transfer::RestoreReason;

use super::follow::{follow_until, has_condition, is_status_current};
use super::request::{patch_cluster, refuse_if_paused};
use crate::args::RequestArguments;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::render::import::{INCOMPATIBLE_WRITES_REMEDY, describe_incompatible_writes};
use crate::terminal::{print_line, print_note, print_sentence};

const CUTOVER_PENDING_NOTE: &str =
    "the cutover will happen as soon as possible, unless you set spec.restore.server.follow to true";

/// Why a cutover is refused while `status.restore.import` is missing.
const NOT_STARTED: &str = "the import has not started copying, so the cutover cannot be verified; wait until \
                           kubectl valkey status shows Following";

/// The outcome of a cutover.
enum CutoverOutcome {
    /// The import finished, and the cluster now accepts clients.
    Opened(Box<LastRestore>),
    /// A check blocked the cutover.
    Refused(ImportStatus),
}

/// Performs the cutover, and prints the comparison with the source and the elapsed time.
///
/// # Errors
/// If the cluster cannot be patched, no import is following a source, a check fails, or keys may be
/// missing afterwards.
pub async fn cut_over(connection: &Connection, args: &RequestArguments, force: bool) -> Result<bool> {
    let cluster = connection.cluster(&args.name).await?;
    if let Some(why) = no_import_reason(&cluster, force) {
        return Err(Failure::Refused(format!("{} has no import to cut over: {why}", args.name)).into());
    }
    refuse_if_paused(&cluster)?;
    // The lag is only reported once the full sync has completed.
    let lag = cluster.status.as_ref().and_then(|status| status.restore.as_ref()?.lag_bytes);
    if !force {
        let Some(import) = current_import(&cluster) else {
            return Err(Failure::Refused(NOT_STARTED.to_owned()).into());
        };
        if let Some(problem) = &import.source_problem {
            return Err(blocked_error(problem, &import.readiness));
        }
        if lag.is_none() {
            print_note("the cutover will wait for the full sync to complete");
        }
    }
    let began = Instant::now();
    patch_cluster(connection, &args.name, follow_patch(false, force)).await?;
    if args.wait.no_wait {
        print_note(CUTOVER_PENDING_NOTE);
        return Ok(true);
    }
    match wait_for_cutover(connection, args, force).await? {
        Some(CutoverOutcome::Opened(last)) => {
            report_cutover(&args.name, *last, began.elapsed().as_secs_f64(), force)
        }
        Some(CutoverOutcome::Refused(import)) => {
            Err(blocked_error(&import.cut_over_refused.unwrap_or_default(), &import.readiness))
        }
        None => {
            print_note(CUTOVER_PENDING_NOTE);
            Ok(false)
        }
    }
}

/// Builds the patch that sets `follow`. Without `force`, it also clears `forceCutOver` from an earlier
/// `--force`.
fn follow_patch(follow: bool, force: bool) -> Value {
    json!({ "spec": { "restore": { "server": { "follow": follow, "forceCutOver": force.then_some(true) } } } })
}

fn current_import(cluster: &ValkeyCluster) -> Option<&ImportStatus> {
    cluster.status.as_ref()?.restore.as_ref()?.import.as_ref()
}

fn refused_import(cluster: &ValkeyCluster) -> Option<&ImportStatus> {
    current_import(cluster).filter(|import| import.cut_over_refused.is_some())
}

/// Waits for the cutover's outcome, or returns `None` on timeout. If the cutover is blocked, turns
/// `follow` back on. Otherwise the next lull in writes would open the cluster while nobody is watching.
async fn wait_for_cutover(
    connection: &Connection,
    args: &RequestArguments,
    force: bool,
) -> Result<Option<CutoverOutcome>> {
    let (name, timeout) = (&args.name, Some(args.wait.timeout));
    let mut outcome = None;
    let check_done = |cluster: &ValkeyCluster| {
        let status = cluster.status.as_ref()?;
        outcome = Some(match refused_import(cluster).filter(|_| !force && is_status_current(cluster)) {
            Some(import) => CutoverOutcome::Refused(import.clone()),
            None if status.restore.is_none() && has_condition(cluster, "Ready") => {
                CutoverOutcome::Opened(Box::new(status.last_restore.clone()?))
            }
            None => return None,
        });
        Some(true)
    };
    if !follow_until(connection, name, "the cluster to become Ready", timeout, check_done).await? {
        return Ok(None);
    }
    if !matches!(outcome, Some(CutoverOutcome::Refused(_))) {
        return Ok(outcome);
    }
    patch_cluster(connection, name, follow_patch(true, false)).await?;
    let is_cancelled = |cluster: &ValkeyCluster| {
        (is_status_current(cluster) && refused_import(cluster).is_none()).then_some(true)
    };
    follow_until(connection, name, "the import to resume", timeout, is_cancelled).await?;
    // Read the cluster again: it may have cut over after all, just before `follow` was turned back on.
    match connection.cluster(name).await?.status.filter(|status| status.restore.is_none()) {
        Some(status) => Ok(status.last_restore.map(|last| CutoverOutcome::Opened(Box::new(last)))),
        None => Ok(outcome),
    }
}

fn blocked_error(why: &str, readiness: &ReadinessReport) -> anyhow::Error {
    print_incompatible_writes(readiness);
    Failure::Refused(format!(
        "the cutover is blocked, and the import keeps following the source: {why}. Then run this command \
         again, or add --force to accept that writes may be left behind"
    ))
    .into()
}

/// Warns about the source's writes that would fail on a cluster, if there were any.
fn print_incompatible_writes(readiness: &ReadinessReport) {
    if let Some(summary) = describe_incompatible_writes(readiness) {
        print_sentence(&format!("warning: {summary}; {INCOMPATIBLE_WRITES_REMEDY}"));
        for example in &readiness.examples {
            print_line(&format!("  {example}"));
        }
    }
}

fn report_cutover(name: &str, last: LastRestore, seconds: f64, force: bool) -> Result<bool> {
    if let Some(comparison) = &last.comparison {
        print_sentence(&format!("compared with the source: {comparison}"));
    }
    print_incompatible_writes(&last.readiness.unwrap_or_default());
    let Some(warning) = last.warning else {
        print_sentence(&format!(
            "the cutover from {} took {seconds:.1} s; clients can use {name} now",
            last.source
        ));
        return Ok(true);
    };
    let why = format!("the cluster opened after {seconds:.1} s, but keys may be missing: {warning}");
    if !force {
        return Err(Failure::Refused(why).into());
    }
    print_sentence(&why);
    Ok(true)
}

/// Returns why the cluster has no import to cut over, or `None` if it has one.
fn no_import_reason(cluster: &ValkeyCluster, force: bool) -> Option<String> {
    let Some(server) = cluster.spec.restore.as_ref().and_then(|restore| restore.server.as_ref()) else {
        return Some("it has no spec.restore.server".to_owned());
    };
    let status = cluster.status.clone().unwrap_or_default();
    let is_loading = status.restore.is_some_and(|restore| restore.reason == RestoreReason::Create);
    let is_ignored = status.conditions.iter().any(|c| c.type_ == "RestoreIgnored" && c.status == "True");
    if is_ignored || (status.last_restore.is_some() && !is_loading) {
        return Some(
            "it is already open to clients, and spec.restore only applies to a new cluster".to_owned(),
        );
    }
    (!server.follow && !force).then(|| {
        format!(
            "spec.restore.server.follow is already false; to wait for completion: kubectl valkey status {} \
             -n {} --until Ready",
            cluster.name_any(),
            cluster.namespace().unwrap_or_default()
        )
    })
}
