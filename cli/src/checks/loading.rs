//! Checks a cluster whose shards are closed while their data loads. Does no I/O.

use kube::ResourceExt as _;
use valkey_cluster_core::api::import_status::ImportStatus;
use valkey_cluster_core::api::transfer_status::RestoreStatus;
use valkey_cluster_core::api::{ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::model::transfer::RestoreReason;

use super::{Finding, Level};
use crate::render::import::{INCOMPATIBLE_WRITES_REMEDY, describe_incompatible_writes};

/// Whether a shard deliberately rejects clients during a restore.
pub(super) fn is_shard_closed(status: &ValkeyClusterStatus, shard: i32) -> bool {
    status
        .restore
        .as_ref()
        .is_some_and(|restore| restore.reason == RestoreReason::Create || restore.shards.contains(&shard))
}

/// Whether all shards are closed, which leaves the Service without endpoints.
pub(super) fn are_all_shards_closed(status: &ValkeyClusterStatus) -> bool {
    status.restore.is_some() && status.topology.iter().all(|shard| is_shard_closed(status, shard.shard))
}

/// Returns a finding that explains why shards are closed, plus any import findings.
pub(super) fn check_loading(cluster: &ValkeyCluster, restore: &RestoreStatus) -> Vec<Finding> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let server = cluster.spec.restore.as_ref().and_then(|restore| restore.server.as_ref());
    let text = match restore.reason {
        RestoreReason::ShardLost => {
            let shards: Vec<String> = restore.shards.iter().map(ToString::to_string).collect();
            format!("shard {} is closed to clients until it is refilled from a backup", shards.join(", "))
        }
        RestoreReason::Create if server.is_some_and(|server| server.follow) => format!(
            "the shards are closed to clients while the import follows the source; to cut over: kubectl \
             valkey import cut {name} -n {namespace}"
        ),
        RestoreReason::Create if cluster.spec.restore.is_none() => {
            "the shards are closed to clients until any earlier data in the backup path is loaded".to_owned()
        }
        RestoreReason::Create => {
            "the shards are closed to clients until the data from spec.restore is loaded".to_owned()
        }
    };
    let mut findings = vec![Finding::new(&name, Level::Ok, text)];
    findings.extend(restore.import.iter().flat_map(|import| check_import(&name, import)));
    findings
}

fn check_import(name: &str, import: &ImportStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    let next = "fix this on the source; the import then resumes automatically";
    if let Some(why) = &import.cut_over_refused {
        findings.push(
            Finding::new(name, Level::Failure, format!("the cutover is blocked: {why}")).with_next_step(next),
        );
    } else if let Some(problem) = &import.source_problem {
        findings.push(Finding::new(name, Level::Failure, format!("import: {problem}")).with_next_step(next));
    }
    if let Some(summary) = describe_incompatible_writes(&import.readiness) {
        let example = import.readiness.examples.first().map(|example| format!(", such as {example}"));
        let text = format!("{summary}{}", example.unwrap_or_default());
        findings.push(Finding::new(name, Level::Warning, text).with_next_step(INCOMPATIBLE_WRITES_REMEDY));
    }
    findings
}
