//! Tests which Pods may connect to a cluster. Checks the policy that the operator writes and, if the
//! network enforces policies, its effect.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;
use valkey_cluster_operator::api;
use valkey_cluster_operator::resources::{self, labels};

use super::outsider::{Outsider, POLICY_TIMEOUT, wait_for_reachability};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::BUS_PORT;
use crate::harness::results::Skipped;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the network policy admits only the allowed clients, and only members on the cluster bus",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// The label of the clients that the spec allows.
const ALLOWED_LABEL: (&str, &str) = ("team", "shop");

async fn run(context: &TestContext) -> Result<()> {
    let other_namespace = context.namespace().await?;
    let (allowed_pod, denied_pod) = (
        Outsider::new(context, &other_namespace, "friend"),
        Outsider::new(context, &other_namespace, "stranger"),
    );
    // `is_enforced` probes the network by connecting to `friend`, which has a deny-all policy. Create that policy
    // before the Pod, so that the Pod is never briefly reachable.
    deny_ingress(context, &other_namespace, "friend").await?;
    allowed_pod.create(json!({ ALLOWED_LABEL.0: ALLOWED_LABEL.1 })).await?;
    denied_pod.create(json!({})).await?;
    let cluster = context.cluster(json!({ "shards": 1, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    cluster.wait_healthy(1, 1, LIMIT).await?;
    wait_for_policies(context, &cluster).await.context("with all clients allowed")?;
    // Forbidden connections must fail if the network enforces policies. Otherwise they must
    // succeed, which shows that nothing but the policy blocks them.
    let is_unenforced = !is_enforced(context, &allowed_pod, &denied_pod).await?;
    wait_for_reachability(&denied_pod, &cluster, CLIENT_PORT, true).await?;
    wait_for_reachability(&denied_pod, &cluster, BUS_PORT, is_unenforced).await?;
    let allowed = json!([{ "namespaceSelector": {}, "podSelector": { "matchLabels": { ALLOWED_LABEL.0: ALLOWED_LABEL.1 } } }]);
    let bucket_egress =
        json!([{ "to": [{ "ipBlock": { "cidr": "192.0.2.0/24" } }], "ports": [{ "port": 443 }] }]);
    let networking =
        json!({ "allowedClients": allowed, "egress": { "enabled": true, "transfers": bucket_egress } });
    let restricted = json!({ "shards": 1, "replicas": 1, "networking": networking });
    cluster.change(restricted).await?;
    wait_for_policies(context, &cluster).await.context("with allowedClients")?;
    wait_for_reachability(&denied_pod, &cluster, CLIENT_PORT, is_unenforced).await?;
    wait_for_reachability(&allowed_pod, &cluster, CLIENT_PORT, true).await?;
    wait_for_reachability(&allowed_pod, &cluster, BUS_PORT, is_unenforced).await?;
    cluster.wait_healthy(1, 1, LIMIT).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    cluster.change(json!({ "shards": 1, "replicas": 1 })).await?;
    wait_for_policies(context, &cluster).await.context("after removing allowedClients")?;
    let verdict =
        if is_unenforced { "correct, but this network does not enforce it" } else { "correct and enforced" };
    context.say(format_args!("the policy is {verdict}"));
    Ok(())
}

/// Waits until the network policies for the members and for the transfer (backup and restore) Pods match
/// the current spec.
async fn wait_for_policies(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let policies: Api<NetworkPolicy> = Api::namespaced(context.client.clone(), &cluster.namespace);
    eventually("the policies to match the spec", LIMIT, async || {
        let desired = api::desired(&cluster.get().await?).map_err(anyhow::Error::msg)?;
        for (name, expected) in [
            (labels::common_name(&cluster.name), Some(resources::build_network_policy(&desired))),
            (labels::transfer_policy_name(&cluster.name), resources::build_transfer_policy(&desired)),
        ] {
            let [live, expected] =
                [policies.get_opt(&name).await?, expected].map(|policy| json!(policy.map(|p| p.spec)));
            ensure!(live == expected, "{name} is {live} instead of {expected}");
        }
        Ok(())
    })
    .await
}

/// Denies all connections to this Pod.
async fn deny_ingress(context: &TestContext, namespace: &str, pod: &str) -> Result<()> {
    let policies: Api<NetworkPolicy> = Api::namespaced(context.client.clone(), namespace);
    let policy = json!({ "metadata": { "name": pod },
        "spec": { "podSelector": { "matchLabels": { "name": pod } }, "policyTypes": ["Ingress"] } });
    policies.create(&PostParams::default(), &serde_json::from_value(policy)?).await?;
    Ok(())
}

/// Whether the network blocks connections to a Pod with a deny-all policy. In the sandbox, the result is always
/// false, because it enforces policies only in the `default_deny` scenario. If any other network does not enforce
/// them, the connectivity checks are reported as skipped.
async fn is_enforced(context: &TestContext, restricted: &Outsider<'_>, from: &Outsider<'_>) -> Result<bool> {
    let ip = restricted.address().await?;
    from.address().await?;
    eventually("the isolated Pod to accept local connections", LIMIT, async || {
        ensure!(restricted.reaches(ip, CLIENT_PORT).await?, "the Pod is not listening");
        Ok(())
    })
    .await?;
    if context.kubernetes().sandbox().is_some() {
        ensure!(
            from.reaches(ip, CLIENT_PORT).await?,
            "the sandbox now enforces policies; update this scenario to rely on that"
        );
        return Ok(false);
    }
    let blocked = eventually("the network to enforce a policy", POLICY_TIMEOUT, async || {
        ensure!(
            !from.reaches(ip, CLIENT_PORT).await?,
            "a Pod whose policy allows no connections was reached"
        );
        Ok(())
    });
    if let Err(error) = blocked.await {
        let why = Skipped(format!("this network enforces no policies: {error:#}")).into();
        context.skip_part("which Pods can connect", &why);
        return Ok(false);
    }
    Ok(true)
}
