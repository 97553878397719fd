//! Takeover without a majority: when too few primaries are left to elect a replica, the operator's leader
//! Lease decides which side of a partition continues. Only one side can renew the Lease, and the primaries on
//! the other side stop accepting writes.

use super::failure_domains::FailureDomains;
use super::fences::{fast, safe};
use super::liveness::{UnresponsiveNode, possibly_alive_replicas};
use crate::model::failover_settings::FailoverMode;
use crate::model::step::StopEvidence;
use crate::model::valkey_config::REPLICATION_TIMEOUT_S;
use crate::model::{MigrationState, NodeId, NodeReport};
use crate::view::ClusterView;

/// How long to delay a takeover when a replica is lost together with its primary, in milliseconds. That
/// replica may still acknowledge writes, and a brief partition must not lose them.
const LOST_REPLICA_GRACE_MS: i64 = 3_000;

/// How long the target's replicas may still be missing keys after a slot migration, in milliseconds.
const MAX_REPLICATION_DELAY_MS: i64 = REPLICATION_TIMEOUT_S as i64 * 1000;

/// Whether a replica may take over from a primary that is not proven dead.
pub(crate) enum Takeover {
    Now(StopEvidence),
    /// Not yet. The message says what the takeover is waiting for.
    Later(&'static str),
    /// Not automatically: the user must confirm that the primary has stopped.
    Never,
}

/// Decides whether `successor`, a replica that cannot get enough votes, may take over from its missing
/// primary.
pub(crate) fn decide_takeover<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
    successor: &NodeId,
) -> Takeover {
    let s = v.snapshot;
    let Some(since) = s.history.lost_primaries.get(primary.id).copied() else { return Takeover::Never };
    if domains.lost_domain().is_none() {
        return Takeover::Never;
    }
    let (since, (evidence, stops_after_ms)) = match s.desired.failover.mode {
        FailoverMode::Unfenced => return Takeover::Never,
        FailoverMode::Fast => {
            let Some(stop) = fast::expected_stop(v, domains, primary, successor) else {
                return Takeover::Later(
                    "a lost node had no fence; waiting until Kubernetes reports its worker as NotReady",
                );
            };
            (since, stop)
        }
        FailoverMode::Safe => {
            let Some(stop) = safe::certain_stop(v, domains, primary) else { return Takeover::Never };
            // All lost primaries must have stopped accepting writes, so count from the latest loss. One takeover
            // may restore the majority, which lets Valkey replace the rest.
            let losses = domains.missing().iter().filter_map(|other| s.history.lost_primaries.get(other.id));
            (losses.max().copied().unwrap_or(since), stop)
        }
    };
    if s.now.since(since) < stops_after_ms {
        return Takeover::Later("waiting until it has stopped accepting writes");
    }
    if s.now.since(since) < min_partition_ms(v, primary) {
        return Takeover::Later("waiting briefly because it may have confirmed or migrated writes");
    }
    if !s.has_reached_api_since(since) {
        return Takeover::Later("waiting for the Lease to be renewed");
    }
    Takeover::Now(evidence)
}

/// Returns how long to delay a takeover in case the partition heals, in milliseconds. It is 0 unless the
/// takeover could lose replicated or migrated data.
fn min_partition_ms(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> i64 {
    if may_have_unreplicated_imports(v, primary) {
        return i64::from(v.snapshot.desired.node_timeout_ms());
    }
    if possibly_alive_replicas(v, primary).next().is_some() { LOST_REPLICA_GRACE_MS } else { 0 }
}

/// Whether the primary may hold the only copy of migrated keys: the source has deleted them, and they
/// have not been replicated yet.
pub(crate) fn may_have_unreplicated_imports(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> bool {
    primary.replicas.iter().filter_map(|m| m.node()).any(NodeReport::is_moving_slots)
        || v.responding_owners().any(|owner| has_recent_migration_with(owner, primary.id))
}

fn has_recent_migration_with(node: &NodeReport, other: &NodeId) -> bool {
    if node.open_slots.outgoing.contains_key(other) {
        return true;
    }
    let mut jobs = node.slot_migrations.iter().filter(|job| job.other.as_ref() == Some(other));
    jobs.any(|job| job.state == MigrationState::Running || job.age_ms < MAX_REPLICATION_DELAY_MS)
}
