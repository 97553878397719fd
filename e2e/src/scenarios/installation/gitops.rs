//! Simulates the documented behaviour of tools that manage a cluster or the operator: Argo CD,
//! kustomize and the `VerticalPodAutoscaler`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt as _};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use valkey_cluster_operator::resources::labels;

use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "Argo CD prunes nothing, kustomize labels do not lock the operator out, and VPA recommendations apply",
    run: |context| run(context).boxed_local(),
};

fn spec(cpu: &str) -> Value {
    let clients = json!([{ "podSelector": { "matchLabels": { "team": "shop" } } }]);
    json!({ "shards": 1, "replicas": 1, "networking": { "allowedClients": clients },
        "resources": { "requests": { "cpu": cpu } } })
}

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec("10m")).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    nothing_is_pruned(context, &cluster).await.context("Argo CD")?;
    relabelled_operator_is_admitted(context, &cluster).await.context("kustomize")?;
    recommendation_applies(&cluster).await.context("VerticalPodAutoscaler")
}

/// Checks that Argo CD would prune nothing. It prunes objects that are not in Git, have no owner, and
/// carry an Application's name as their instance label.
async fn nothing_is_pruned(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let kinds = "pods,services,configmaps,secrets,poddisruptionbudgets,networkpolicies";
    let label_selector = "app.kubernetes.io/instance,app.kubernetes.io/instance!=";
    let columns = "-ocustom-columns=KIND:.kind,NAME:.metadata.name,PARENT:.metadata.ownerReferences[0].name";
    let objects =
        context.kubectl(&["get", kinds, "-n", &cluster.namespace, "-l", label_selector, columns]).await?;
    ensure!(objects.contains("Service") && !objects.contains("<none>"), "Argo CD would prune:\n{objects}");
    Ok(())
}

/// Checks that the members' network policy still admits the operator's Pods after an overlay replaces
/// their `app.kubernetes.io` labels.
async fn relabelled_operator_is_admitted(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let pod_labels = labels_with_overlay(context, &cluster.namespace).await?;
    ensure!(pod_labels.values().any(|value| value == "platform"), "the overlay has no effect");
    let policies: Api<NetworkPolicy> = Api::namespaced(context.client.clone(), &cluster.namespace);
    let policy = policies.get(&labels::common_name(&cluster.name)).await?;
    let client_peers = policy.spec.and_then(|spec| spec.ingress?.into_iter().next()?.from);
    let peers = client_peers.context("the policy admits all Pods")?.into_iter();
    let cross_namespace_peers = peers.filter(|peer| peer.namespace_selector.is_some());
    let mut selectors = cross_namespace_peers.filter_map(|peer| Selector::try_from(peer.pod_selector?).ok());
    ensure!(
        selectors.any(|selector| selector.matches(&pod_labels)),
        "the policy blocks operator Pods labelled {pod_labels:?}"
    );
    Ok(())
}

/// Returns the operator's Pod labels after a kustomize overlay sets the common `app.kubernetes.io` labels to
/// `platform`. `name` is the name of the temporary directory to use.
async fn labels_with_overlay(context: &TestContext, name: &str) -> Result<BTreeMap<String, String>> {
    let folder = std::env::temp_dir().join(name);
    fs::create_dir_all(&folder)?;
    fs::copy(crate::root().join("manifests/install.yaml"), folder.join("install.yaml"))?;
    let keys = ["name", "instance", "managed-by", "component", "part-of"];
    let pairs = BTreeMap::from(keys.map(|key| (format!("app.kubernetes.io/{key}"), "platform")));
    let overlay =
        json!({ "resources": ["install.yaml"], "labels": [{ "pairs": pairs, "includeSelectors": true }] });
    fs::write(folder.join("kustomization.yaml"), overlay.to_string())?;
    let rendered = context.kubectl(&["kustomize", &folder.to_string_lossy()]).await;
    fs::remove_dir_all(&folder)?;
    let objects: Vec<Value> = serde_saphyr::from_multiple(&rendered?)?;
    let labels = objects.iter().find_map(|object| object.pointer("/spec/template/metadata/labels"));
    Ok(serde_json::from_value(labels.context("there is no Deployment")?.clone())?)
}

/// Checks that a CPU request set in the spec reaches the Pods that the scale subresource selects, which are the
/// primaries. A `VerticalPodAutoscaler` with `updateMode: "Off"` measures those Pods, and the user copies its
/// recommendation into the spec.
async fn recommendation_applies(cluster: &Cluster) -> Result<()> {
    let scale = cluster.api().get_scale(&cluster.name).await?;
    let selector = scale.status.and_then(|status| status.selector).context("scale has no selector")?;
    cluster.change(spec("25m")).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    eventually("the measured Pods to have the recommendation", LIMIT, async || {
        let measured = cluster.pod_api().list(&ListParams::default().labels(&selector)).await?.items;
        let names: BTreeSet<String> = measured.iter().map(ResourceExt::name_any).collect();
        ensure!(
            names == cluster.primaries().await?.into_iter().collect(),
            "the scale selector matches {names:?}"
        );
        let cpu = json!(measured).pointer("/0/spec/containers/0/resources/requests/cpu").cloned();
        ensure!(cpu == Some(json!("25m")), "the Pods' CPU request is {cpu:?}");
        Ok(())
    })
    .await
}
