//! Two write loads: an external load that runs during changes, and an internal load that runs while
//! external access is being turned on or off.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use kube::ResourceExt as _;
use ledger::WriteCheckerHandle;
use valkey_cluster_operator::resources::labels::REPLACES;
use valkey_cluster_operator::util::mutex::lock;

use super::changes::Change;
use super::exposed_cluster::ExposedCluster;
use super::sample::DOMAIN;
use crate::harness::load::write_load::{CONCURRENT_WRITE_RATE, Load};
use crate::harness::valkey_cluster::CLIENT_PORT;

/// Writes per second per connection, unless other scenarios share the machine.
const FULL_RATE: f64 = 1000.0;
/// Longest acceptable write gap: the retry period that the manual recommends to applications.
const MAX_GAP: Duration = Duration::from_secs(5);

/// An external write checker that knows only `status.endpoints`.
pub(super) struct ExternalLoad(WriteCheckerHandle);

impl ExternalLoad {
    pub(super) async fn start(exposed: &ExposedCluster<'_>) -> Result<Self> {
        exposed.ensure_reachable().await?;
        let rate = if exposed.context.shares_machine { CONCURRENT_WRITE_RATE } else { FULL_RATE };
        Ok(Self(exposed.client.start_writing(&exposed.seed_endpoint().await?, rate).await?))
    }

    /// Runs `work` and waits for writes to resume. Its write gaps are reported under `name`.
    pub(super) async fn during(&self, name: &str, work: impl Future<Output = Result<()>>) -> Result<()> {
        self.0.mark(name);
        work.await?;
        self.0.wait_for_acks().await
    }

    /// Makes the changes in order, and waits for writes to resume after each.
    pub(super) async fn run_changes(
        &self,
        changes: &[Change],
        exposed: &mut ExposedCluster<'_>,
    ) -> Result<()> {
        for change in changes {
            self.during(change.name(), change.make(exposed)).await?;
        }
        Ok(())
    }

    /// Stops the load, prints its statistics, and checks that no acknowledged write was lost.
    pub(super) async fn verify(self, exposed: &ExposedCluster<'_>) -> Result<()> {
        let (context, report) = (exposed.context, self.0.stop().await?);
        let ends = report.marks.iter().skip(1).map(|mark| mark.at_ms).chain([report.duration_ms]);
        for (mark, end) in report.marks.iter().zip(ends) {
            let (seconds, gap) = ((end - mark.at_ms) / 1000.0, report.window(mark.at_ms, end).longest_gap_ms);
            context
                .say(format_args!("external client, {}: {seconds:.1} s, longest gap {gap:.0} ms", mark.name));
        }
        let kinds = [("the write checker", Some(&report.judged)), ("redis-rs", report.client.as_ref())];
        for (kind, totals) in kinds.into_iter().filter_map(|(kind, totals)| Some((kind, totals?))) {
            let (acked, lost, gap) = (totals.acked, totals.lost, totals.longest_gap_ms);
            context.say(format_args!(
                "external client, {kind}: {acked} writes acknowledged, {lost} lost, longest gap {gap:.0} ms, errors: {}",
                totals.errors.summary()
            ));
            ensure!(
                acked > 0 && totals.unread == 0,
                "{kind} has no writes or unverified writes: {}",
                report.summary()
            );
        }
        ensure!(report.lost() == 0, "acknowledged writes were lost: {}", report.summary());
        ensure!(report.longest_gap() < MAX_GAP, "a write gap is too long: {}", report.summary());
        exposed.ensure_reachable().await
    }
}

/// A write checker inside Kubernetes. It resolves external hostnames to internal addresses, like a
/// rewrite rule in the cluster DNS.
pub(super) struct InternalLoad {
    load: Load,
    /// The Pod UIDs when the load started, for detecting replacements.
    pods: BTreeSet<String>,
    /// Endpoints that nodes have announced with an internal host but an external port. Nothing listens there, so
    /// this set must stay empty.
    invalid_endpoints: Arc<Mutex<BTreeSet<String>>>,
}

impl InternalLoad {
    pub(super) async fn start(exposed: &ExposedCluster<'_>) -> Result<Self> {
        let mut cluster = exposed.cluster.clone();
        let (routes, invalid_endpoints) =
            (cluster.routes().await?, Arc::<Mutex<BTreeSet<String>>>::default());
        let recorded = Arc::clone(&invalid_endpoints);
        cluster.address_map = Some(Arc::new(move |endpoint| {
            if !endpoint.host.ends_with(DOMAIN) && endpoint.port != CLIENT_PORT {
                lock(&recorded).insert(endpoint.to_string());
            }
            Some(SocketAddr::new(routes.resolve(&endpoint.host)?, CLIENT_PORT))
        }));
        Ok(Self {
            pods: pod_uids_excluding_relocations(exposed).await?,
            load: Load::start(exposed.context, &cluster).await?,
            invalid_endpoints,
        })
    }

    /// Stops the load, and checks that no write was lost, no Pod was replaced, and every announced
    /// endpoint was valid.
    pub(super) async fn verify(self, exposed: &ExposedCluster<'_>, what: &str) -> Result<()> {
        let report =
            self.load.stop_and_check_data(exposed.context, &format!("internal client, {what}"), 2).await?;
        ensure!(report.longest_gap() < MAX_GAP, "{what}: a write gap is too long: {}", report.summary());
        ensure!(
            pod_uids_excluding_relocations(exposed).await?.is_subset(&self.pods),
            "{what}: Pods were replaced"
        );
        let invalid_endpoints = lock(&self.invalid_endpoints);
        ensure!(
            invalid_endpoints.is_empty(),
            "{what}: nodes redirected clients to {invalid_endpoints:?}, where nothing listens"
        );
        Ok(())
    }
}

/// Returns the UIDs of the Pods, except replacement Pods created only to relocate a member to another
/// worker. Such relocations can follow a drain or a scale-in at any time.
async fn pod_uids_excluding_relocations(exposed: &ExposedCluster<'_>) -> Result<BTreeSet<String>> {
    let pods = exposed.cluster.pods().await?.into_values();
    Ok(pods.filter(|pod| !pod.annotations().contains_key(REPLACES)).filter_map(|pod| pod.uid()).collect())
}
