//! An external client writes through one load balancer per node. A fake controller assigns their
//! addresses late, and until then no client is redirected to an unreachable hostname.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;

use super::changes::{Change, VALKEY_8};
use super::exposed_cluster::{ExposedCluster, LIMIT, ensure_internal_only};
use super::loads::{ExternalLoad, InternalLoad};
use super::sample::DOMAIN;
use crate::harness::context::TestContext;
use crate::harness::external::balancers::{Balancers, address_of};
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "hostnames and slot migration wait for slow load balancers; an external client loses no writes",
    run: |context| run(context).boxed_local(),
};

/// How long the fake controller takes to assign an address. It assigns no more addresses than the quota that
/// the test sets.
const ASSIGNMENT_DELAY: Duration = Duration::from_secs(3);
/// How long to verify that the operator keeps waiting. If it did not wait, it would act within a second
/// or two.
const WATCH_DURATION: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The number of Services for three shards: three per shard (primary, replica and a spare for
/// replacements), plus the seed Service that clients connect to first.
const SERVICE_COUNT: usize = 10;
/// The client's CIDR, the only source range that the load balancers allow.
const CLIENT_CIDR: &str = "10.200.0.250/32";

async fn run(context: &TestContext) -> Result<()> {
    let mut exposed = ExposedCluster::prepare(context).await?;
    let balancers =
        Balancers::start(&context.client, &exposed.cluster.namespace, &exposed.zone, ASSIGNMENT_DELAY);
    exposed.issue_external_certificate().await?;
    let internal_only =
        json!({ "image": VALKEY_8, "networking": { "external": null, "allowedClients": null } });
    exposed.change(internal_only).await?;
    enable_external_access(&mut exposed, &balancers).await?;

    // The address quota is exhausted, and none of these changes needs a new address.
    let load = ExternalLoad::start(&exposed).await?;
    load.run_changes(&[Change::PlannedFailover, Change::Drain, Change::Upgrade], &mut exposed).await?;
    load.during("scale-out", scale_out(&mut exposed, &balancers)).await?;
    load.during("scale-in", scale_in(&mut exposed)).await?;
    load.verify(&exposed).await?;

    let load = InternalLoad::start(&exposed).await?;
    exposed.change(json!({ "networking": { "external": null } })).await?;
    ensure_internal_only(&exposed.cluster).await?;
    exposed.ensure_no_service_is_exposed().await?;
    load.verify(&exposed, "external access disabled").await
}

/// Enables external access while the fake controller has addresses for only half of the Services. The cluster must
/// keep announcing internal endpoints until the quota is raised and every Service has an address.
async fn enable_external_access(exposed: &mut ExposedCluster<'_>, balancers: &Balancers) -> Result<()> {
    let load = InternalLoad::start(exposed).await?;
    balancers.set_quota(SERVICE_COUNT / 2);
    let external = json!({ "mode": "LoadBalancer", "domain": DOMAIN,
        "serviceAnnotations": { "example.com/scheme": "internal" }, "loadBalancerSourceRanges": [CLIENT_CIDR] });
    exposed.apply(json!({ "networking": { "external": external } })).await?;
    wait_for_addresses(exposed, SERVICE_COUNT / 2, SERVICE_COUNT).await?;
    check_repeatedly(async || ensure_internal_only(&exposed.cluster).await).await?;
    ensure_reports_waiting(exposed).await?;
    balancers.set_quota(SERVICE_COUNT);
    exposed.wait_until_settled().await?;
    for (name, service) in exposed.services().await? {
        let scheme = service.metadata.annotations.unwrap_or_default().remove("example.com/scheme");
        let ranges = service.spec.and_then(|spec| spec.load_balancer_source_ranges).unwrap_or_default();
        ensure!(
            scheme.as_deref() == Some("internal") && ranges == [CLIENT_CIDR],
            "{name}: {scheme:?}, {ranges:?}"
        );
    }
    load.verify(exposed, "external access enabled").await
}

/// Adds a shard, which gets slots only when its Services have addresses.
async fn scale_out(exposed: &mut ExposedCluster<'_>, balancers: &Balancers) -> Result<()> {
    exposed.apply(json!({ "shards": 4 })).await?;
    wait_for_addresses(exposed, SERVICE_COUNT, SERVICE_COUNT + 3).await?;
    eventually("the new members to run", LIMIT, async || {
        let nodes = exposed.cluster.check().await?.answered().count();
        ensure!(nodes == 8, "{nodes} nodes responded");
        Ok(())
    })
    .await?;
    check_repeatedly(async || {
        let owners = exposed.cluster.check().await?.shards().len();
        ensure!(owners == 3, "{owners} shards own slots, although the new one has no address");
        exposed.seed_endpoint().await.map(drop)
    })
    .await?;
    ensure_reports_waiting(exposed).await?;
    balancers.set_quota(SERVICE_COUNT + 3);
    exposed.wait_until_settled().await
}

/// Removes the added shard, and checks that its load balancers, which cost money, are deleted.
async fn scale_in(exposed: &mut ExposedCluster<'_>) -> Result<()> {
    exposed.change(json!({ "shards": 3 })).await?;
    wait_for_addresses(exposed, SERVICE_COUNT, SERVICE_COUNT).await
}

/// Waits until there are exactly `services` load balancer Services, and exactly `addresses` of them have an address.
async fn wait_for_addresses(exposed: &ExposedCluster<'_>, addresses: usize, services: usize) -> Result<()> {
    eventually(&format!("{addresses} of {services} Services to have an address"), LIMIT, async || {
        let mut balancers = exposed.services().await?;
        balancers.retain(|_, service| {
            service.spec.iter().any(|spec| spec.type_.as_deref() == Some("LoadBalancer"))
        });
        let assigned = balancers.values().filter_map(address_of).count();
        ensure!(
            (assigned, balancers.len()) == (addresses, services),
            "{assigned} of {:?} have an address",
            balancers.keys()
        );
        Ok(())
    })
    .await
}

/// Checks that the cluster is not Ready, and that its status says it is waiting for a load balancer address.
async fn ensure_reports_waiting(exposed: &ExposedCluster<'_>) -> Result<()> {
    let status = exposed.status().await?;
    let is_ready = status.conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True");
    let waiting_step =
        status.waiting.iter().find(|step| step.message.contains("address to be assigned to Service"));
    ensure!(!is_ready && waiting_step.is_some(), "the status is {}", serde_json::to_string(&status)?);
    exposed.context.say(format_args!("{}: {}", status.reason, status.message));
    Ok(())
}

/// Runs `check` repeatedly for [`WATCH_DURATION`].
async fn check_repeatedly(mut check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < WATCH_DURATION {
        check().await?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}
