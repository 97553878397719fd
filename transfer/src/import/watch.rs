//! Polls the sources' health several times per second.

use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::Findings;

use super::server::QUERY_TIMEOUT;
use super::sources::{MAX_PARALLEL, Source, Sources};
use crate::error::Result;
use crate::node::ReusableConnection;
use crate::parallel::map_parallel;

/// The result of polling one source.
pub(super) struct ObservedSource {
    /// The source's replication offset and its key count at that offset, or `None` if it did not reply.
    pub(super) state: Option<SourceState>,
    /// Why a cutover is unsafe now: the source is unavailable or shutting down, or another server may have taken
    /// over as the primary.
    pub(super) problem: Option<String>,
    /// How long the source's shutdown has been waiting for replicas (Redis 7.0 and later).
    pub(super) shutting_down_for: Option<Duration>,
}

/// A source's offset and key count at one point in time.
#[derive(Clone, Copy)]
pub(super) struct SourceState {
    pub(super) offset: u64,
    /// The number of keys in the imported databases.
    pub(super) keys: u64,
}

/// Holds the polling connections to all sources.
pub(super) struct SourceMonitor<'a> {
    sources: &'a Sources<'a>,
    all: Vec<MonitoredSource<'a>>,
}

struct MonitoredSource<'a> {
    source: &'a Source,
    server: ReusableConnection<'a>,
    /// The highest replica count seen for this source.
    max_replicas: u16,
    shutdown_seen_at: Option<Instant>,
}

impl<'a> SourceMonitor<'a> {
    pub(super) fn new(sources: &'a Sources<'a>) -> Self {
        let monitored = |source: &'a Source| MonitoredSource {
            source,
            server: ReusableConnection::new(&source.address, sources.access, QUERY_TIMEOUT),
            max_replicas: source.info.count_replicas(),
            shutdown_seen_at: None,
        };
        Self { sources, all: sources.all.iter().map(monitored).collect() }
    }

    /// Carries a standalone source's highest replica count across import attempts, by merging it with the one in
    /// `findings`. A drop in that count is the only sign that a replica may have taken over.
    pub(super) fn sync_replica_count(&mut self, findings: &mut Findings) {
        let (Some(source), [monitored]) = (self.sources.sole_standalone(), &mut self.all[..]) else { return };
        monitored.max_replicas =
            monitored.max_replicas.max(findings.replicas.get(&source.address).copied().unwrap_or(0));
        findings.replicas = [(source.address.clone(), monitored.max_replicas)].into();
    }

    /// Polls all sources and returns the results in order.
    pub(super) fn poll(&mut self) -> Result<Vec<ObservedSource>> {
        let sources = self.sources;
        map_parallel(&mut self.all, MAX_PARALLEL, |monitored, _| Ok(monitored.poll(sources)))
    }
}

impl MonitoredSource<'_> {
    fn poll(&mut self, sources: &Sources<'_>) -> ObservedSource {
        let address = &self.source.address;
        // Read all default sections in one call, so that they are consistent.
        let info = match self.server.query(|connection| connection.info(&["default"])) {
            Ok(info) if info.is_loading() => {
                let problem = Some(format!("the source {address} is loading its data"));
                return ObservedSource { state: None, problem, shutting_down_for: None };
            }
            Ok(info) => info,
            Err(error) => {
                let complaint = if error.is_refusal() { "rejects the import" } else { "is not responding" };
                let problem = Some(format!("the source {complaint} ({error})"));
                return ObservedSource { state: None, problem, shutting_down_for: None };
            }
        };
        let (replicas, is_shutting_down) =
            (info.count_replicas(), info.get("shutdown_in_milliseconds").is_some());
        self.shutdown_seen_at = is_shutting_down.then(|| self.shutdown_seen_at.unwrap_or_else(Instant::now));
        self.max_replicas = self.max_replicas.max(replicas);
        let problem = if info.get("role") != Some("master") {
            Some(format!(
                "the source {address} has become a replica; set spec.restore.server.address to its primary"
            ))
        } else if is_shutting_down {
            Some(format!("the source {address} is shutting down"))
        } else if replicas < self.max_replicas {
            // A missing replica may have been promoted. The `role` check does not catch that, because the
            // old primary keeps reporting itself as primary for a while, or even forever.
            Some(format!(
                "the source {address} has lost a replica, which may have taken over as the primary; check where the \
                 application writes"
            ))
        } else {
            None
        };
        let state = SourceState { offset: info.count("master_repl_offset"), keys: sources.keys_in(&info) };
        ObservedSource {
            state: Some(state),
            problem,
            shutting_down_for: self.shutdown_seen_at.map(|at| at.elapsed()),
        }
    }
}
