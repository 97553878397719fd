//! Checks how a cluster would cope with losing a worker. Does no I/O.

use std::collections::BTreeMap;

use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::failover_settings::FailoverMode;

use super::backups::is_store_without_backup;
use super::{Finding, Level};

/// Returns the findings about `spec.failoverPolicy`, the in-sync replicas and the spread of the primaries.
pub(super) fn check_failover(name: &str, desired: &Desired, status: &ValkeyClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(worker) = quorum_critical_worker(status).filter(|_| desired.replicas > 0) {
        let premise = format!("at least half of the primaries are on {worker}: if it is lost");
        findings.push(if desired.failover.mode == FailoverMode::Unfenced {
            Finding::new(
                name,
                Level::Warning,
                format!("{premise}, their shards stay down until you declare it dead"),
            )
            .with_next_step("remove spec.failoverPolicy.fencing, or use three shards on three workers")
        } else {
            Finding::new(
                name,
                Level::Ok,
                format!("{premise}, an operator on another worker promotes their replicas"),
            )
        });
    }
    for shard in status.shards_without_promotable_replica().filter(|_| desired.replicas > 0) {
        let text = format!("no replica of shard {shard} may be promoted, because none is in sync");
        let next = "wait for a replica to sync, and leave the primary's worker alone until then";
        findings.push(Finding::new(name, Level::Warning, text).with_next_step(next));
    }
    if let Some(ms) = desired.failover.give_up_after_ms.filter(|_| is_store_without_backup(desired)) {
        let text = format!(
            "the cluster has no key eviction and no backups, but gives up a shard that cannot be reached for \
             {} s",
            ms / 1000
        );
        let next = "remove spec.failoverPolicy.giveUpShardAfterSeconds, unless this is a cache";
        findings.push(Finding::new(name, Level::Warning, text).with_next_step(next));
    }
    findings
}

/// Returns a worker whose loss would leave too few primaries to elect a replica: it hosts at least half of the
/// primaries, and at least one of those has a replica on another worker.
fn quorum_critical_worker(status: &ValkeyClusterStatus) -> Option<&str> {
    let mut primaries: BTreeMap<&str, (usize, bool)> = BTreeMap::new();
    for shard in &status.topology {
        let Some(primary) = &shard.primary else { continue };
        let (count, has_replica_elsewhere) = primaries.entry(&primary.worker).or_default();
        *count += 1;
        *has_replica_elsewhere |= shard.replicas.iter().any(|replica| replica.worker != primary.worker);
    }
    let mut workers = primaries.into_iter();
    workers
        .find(|(_, (count, is_spread))| *is_spread && 2 * count >= status.topology.len())
        .map(|(worker, _)| worker)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn findings(desired: &Desired, workers: &[(&str, &str)]) -> Vec<(Level, String)> {
        let shard = |(primary, replica): &(&str, &str)| {
            let replicas = json!([{"pod": "r", "worker": replica, "inSync": true}]);
            json!({"shard": 0, "primary": {"pod": "p", "worker": primary}, "replicas": replicas})
        };
        let status = from_value(json!({"topology": workers.iter().map(shard).collect::<Vec<_>>()})).unwrap();
        check_failover("c", desired, &status)
            .into_iter()
            .map(|finding| (finding.level, finding.text))
            .collect()
    }

    #[test]
    fn reports_worker_hosting_most_primaries() {
        let desired = Desired { replicas: 1, ..Desired::default() };
        assert_eq!(findings(&desired, &[("a", "b"), ("b", "c"), ("c", "a")]), []);
        assert_eq!(findings(&desired, &[("a", "a")]), []);
        assert!(findings(&desired, &[("a", "b"), ("b", "a"), ("b", "a")])[0].1.contains("are on b:"));
    }

    #[test]
    fn warns_without_promotable_replica() {
        let members = json!([{"node": "a", "pod": "p", "ip": "10.0.0.1"}]);
        let set = json!({"shard": 2, "primary": "a", "epoch": 1, "since": "2026-01-01T00:00:00Z", "members": members});
        let status = from_value(json!({"inSync": [set]})).unwrap();
        let findings_for =
            |replicas| check_failover("c", &Desired { replicas, ..Desired::default() }, &status);
        assert!(findings_for(0).is_empty() && findings_for(1)[0].text.starts_with("no replica of shard 2"));
    }

    #[test]
    fn warns_if_non_cache_gives_up_shards() {
        let mut desired = Desired::default();
        desired.failover.give_up_after_ms = Some(30_000);
        assert_eq!(findings(&desired, &[])[0].0, Level::Warning);
        desired.config.insert("maxmemory-policy".to_owned(), "allkeys-lru".to_owned());
        assert_eq!(findings(&desired, &[]), []);
    }
}
