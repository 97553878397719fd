//! Runs background measurements and adds their results to the snapshot: the load of clusters with
//! `spec.balance`, and the sizes of slots that may need to migrate.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::model::balance::SizeSurvey;
use crate::model::{LeadershipState, Snapshot};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::load_sampler::{LoadSampler, LoadSamplerConfig};

/// Adds the latest load measurement. Only the leader measures load, and only after the cluster has
/// formed.
pub(super) fn add_load(ctx: &Ctx, snapshot: &mut Snapshot, memory: &mut ClusterMemory) {
    let should_measure =
        snapshot.recorded.formation_complete && snapshot.leadership != LeadershipState::Standby;
    let (Some(settings), Some(access), true) = (snapshot.desired.balance, memory.access(), should_measure)
    else {
        memory.load = None;
        return;
    };
    let primaries = snapshot
        .reporting_owners()
        .filter_map(|(pod, _)| Some((pod.shard, SocketAddr::new(pod.ip?, ctx.ports.client))))
        .collect();
    let config =
        LoadSamplerConfig { settings, has_io_threads: snapshot.desired.has_io_threads(), primaries, access };
    memory.load.take_if(|sampler| !sampler.matches_settings(&settings));
    let start = || LoadSampler::start(config.clone(), Arc::clone(&ctx.connector), snapshot.now);
    snapshot.valkey.load = memory.load.get_or_insert_with(start).update_and_observe(config);
}

/// Adds the measured slot sizes, regardless of `spec.balance`. Only the leader measures them.
pub(super) fn add_sizes(ctx: &Ctx, snapshot: &mut Snapshot, memory: &mut ClusterMemory) {
    let should_measure = snapshot.leadership != LeadershipState::Standby && SizeSurvey::is_needed(snapshot);
    let Some(access) = memory.access().filter(|_| should_measure) else {
        memory.sizes = None;
        return;
    };
    snapshot.valkey.sizes = memory.sizes.get_or_insert_default().update_and_observe(
        snapshot,
        &ctx.connector,
        ctx.ports.client,
        &access,
    );
}
