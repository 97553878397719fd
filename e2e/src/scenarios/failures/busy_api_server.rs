//! Tests an overloaded API server that allows the operator one request at a time and rejects the rest.
//! Lease requests have their own priority level, so the leader must not change.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::flowcontrol::v1::{FlowSchema, PriorityLevelConfiguration};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, Client};
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install::{self, DEPLOYMENT, NAMESPACE};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "an API server that rejects most requests delays cluster creation but causes no leader change",
    run: |context| run(context).boxed_local(),
};

/// The name of the priority level with one seat (concurrent request), and of the flow schema that
/// assigns the operator to it.
const ONE_SEAT_LEVEL: &str = "scenario-one-seat";
/// The name of a heavily weighted priority level. Seats are allocated by weight, so this level takes so
/// many that the operator's level is left with only one.
const HEAVY_LEVEL: &str = "scenario-others";
/// The API server's counter of rejected requests.
const REJECTED_METRIC: &str = "apiserver_flowcontrol_rejected_requests_total";
/// Timeout for each wait. It exceeds the Lease duration, which leaves time for the Lease to expire if the API
/// server also rejects its renewals.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("throttles the API server")?;
    remove_flow_control(&context.client).await?;
    let leader = operator_install::leader_pod(&context.client).await?;
    let result = async {
        limit_to_one_seat(&context.client).await?;
        let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
        let took = cluster.ready(cluster.applied, LIMIT).await?;
        cluster.wait_healthy(3, 1, LIMIT).await?;
        let refused = rejected_requests(context).await?;
        context.say(format_args!("Ready after {:.1} s, {refused} requests refused", took.as_secs_f64()));
        ensure!(refused > 0, "the API server should have rejected some requests");
        let now = operator_install::leader_pod(&context.client).await?;
        ensure!(now == leader, "the leader changed from {leader} to {now}");
        Ok(())
    };
    let result = result.await;
    remove_flow_control(&context.client).await?;
    result
}

/// Limits the operator to one concurrent request, with no queuing.
async fn limit_to_one_seat(client: &Client) -> Result<()> {
    let level = |name: &str, shares: i32| {
        json!({ "metadata": { "name": name }, "spec": { "type": "Limited", "limited": {
            "nominalConcurrencyShares": shares, "lendablePercent": 0, "borrowingLimitPercent": 0,
            "limitResponse": { "type": "Reject" } } } })
    };
    let account = json!({ "kind": "ServiceAccount",
        "serviceAccount": { "namespace": NAMESPACE, "name": DEPLOYMENT } });
    let all_resources = json!({ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"],
        "clusterScope": true });
    let schema = json!({ "metadata": { "name": ONE_SEAT_LEVEL }, "spec": {
        "priorityLevelConfiguration": { "name": ONE_SEAT_LEVEL }, "matchingPrecedence": 1000,
        "rules": [{ "subjects": [account], "resourceRules": [all_resources] }] } });
    let (schemas, levels) = apis(client);
    for (name, shares) in [(HEAVY_LEVEL, 1000), (ONE_SEAT_LEVEL, 1)] {
        levels.create(&PostParams::default(), &serde_json::from_value(level(name, shares))?).await?;
    }
    schemas.create(&PostParams::default(), &serde_json::from_value(schema)?).await?;
    Ok(())
}

fn apis(client: &Client) -> (Api<FlowSchema>, Api<PriorityLevelConfiguration>) {
    (Api::all(client.clone()), Api::all(client.clone()))
}

/// Removes the flow control objects, including any left by an interrupted run.
async fn remove_flow_control(client: &Client) -> Result<()> {
    let is_not_found = |error: &kube::Error| matches!(error, kube::Error::Api(s) if s.is_not_found());
    let params = DeleteParams::default();
    let (schemas, levels) = apis(client);
    for removed in [
        schemas.delete(ONE_SEAT_LEVEL, &params).await.map(drop),
        levels.delete(ONE_SEAT_LEVEL, &params).await.map(drop),
        levels.delete(HEAVY_LEVEL, &params).await.map(drop),
    ] {
        removed.or_else(|error| if is_not_found(&error) { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}

/// Returns how many operator requests the API server has rejected.
async fn rejected_requests(context: &TestContext) -> Result<u64> {
    let page = context.kubectl(&["get", "--raw", "/metrics"]).await?;
    let level = format!("priority_level=\"{ONE_SEAT_LEVEL}\"");
    let samples = page.lines().filter(|line| line.starts_with(REJECTED_METRIC) && line.contains(&level));
    let values = samples.map(|line| {
        let value = line.rsplit(' ').next().context("a metric sample has no value")?;
        Ok(value.parse::<f64>()?)
    });
    let values: Vec<f64> = values.collect::<Result<_>>()?;
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
    Ok(values.iter().sum::<f64>() as u64)
}
