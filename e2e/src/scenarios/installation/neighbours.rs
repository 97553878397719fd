//! Tests compatibility with other tools by simulating their documented rules: the Cluster Autoscaler,
//! Karpenter, service meshes, Velero, OpenShift and Windows workers.
//!
//! docs/production/other-tools.md describes the rules.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use k8s_openapi::api::admissionregistration::v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use k8s_openapi::api::core::v1::{Namespace, Node, Pod, Service};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a cluster is compatible with autoscalers, service meshes, Velero, OpenShift and Windows workers",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(1);
/// The UID range that OpenShift would assign to the namespace, as start and length.
const UID_RANGE: (i64, i64) = (1_000_650_000, 10_000);
/// The name of the admission policy that simulates OpenShift.
const POLICY: &str = "scenario-neighbours";
/// The name of the Windows worker.
const WINDOWS_WORKER: &str = "scenario-windows";

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("adds a worker and drains another")?;
    let workers = context.workers().await?;
    let worker_to_drain = workers.first().context("there is no worker")?;
    let namespace = context.namespace().await?;
    let setup = simulate_openshift(context, &namespace).await;
    let result = async {
        setup?;
        add_windows_worker(context).await?;
        let cluster = create_over_restored_service(context, &namespace).await?;
        for (name, pod) in cluster.pods().await? {
            ensure!(
                !json!(pod.spec).to_string().contains(WINDOWS_WORKER),
                "{name}'s spec mentions {WINDOWS_WORKER}"
            );
        }
        check_compatibility(&cluster).await.context("after the creation")?;
        remove_windows_worker(context).await?;
        check_drain(context, &cluster, worker_to_drain).await
    };
    let result = result.await;
    remove_windows_worker(context).await?;
    remove_policy(context).await?;
    result
}

/// Registers a large, empty Windows worker. It has no kubelet, because a kubelet would reset its OS label to
/// `linux`. Without a kubelet's heartbeats, the worker only stays Ready for 40 s.
async fn add_windows_worker(context: &TestContext) -> Result<()> {
    remove_windows_worker(context).await?;
    let capacity = json!({ "cpu": "64", "memory": "256Gi", "pods": "250" });
    let labels = json!({ "kubernetes.io/os": "windows", "kubernetes.io/hostname": WINDOWS_WORKER });
    let status = json!({ "capacity": capacity, "allocatable": capacity, "conditions": [{ "type": "Ready", "status": "True" }] });
    let node = json!({ "metadata": { "name": WINDOWS_WORKER, "labels": labels }, "status": status });
    let nodes = Api::<Node>::all(context.client.clone());
    nodes.create(&PostParams::default(), &serde_json::from_value(node)?).await?;
    eventually("the new worker to accept Pods", LIMIT, async || {
        let taints = nodes.get(WINDOWS_WORKER).await?.spec.and_then(|spec| spec.taints).unwrap_or_default();
        ensure!(taints.is_empty(), "the worker still has the taints {taints:?}");
        Ok(())
    })
    .await
}

async fn remove_windows_worker(context: &TestContext) -> Result<()> {
    context.kubectl(&["delete", "node", WINDOWS_WORKER, "--ignore-not-found"]).await.map(drop)
}

/// Creates a cluster whose shards must be spread over workers, in a namespace where Velero has restored
/// an earlier cluster's Service without its owner reference.
async fn create_over_restored_service(context: &TestContext, namespace: &str) -> Result<Cluster> {
    let services: Api<Service> = Api::namespaced(context.client.clone(), namespace);
    let labels = json!({ "app.kubernetes.io/managed-by": "valkey-cluster-operator" });
    let selector = json!({ "valkey.io/cluster": "demo", "valkey.io/cluster-uid": "earlier" });
    let restored = json!({ "metadata": { "name": "valkey-demo", "labels": labels },
        "spec": { "clusterIP": "None", "selector": selector } });
    services.create(&PostParams::default(), &serde_json::from_value(restored)?).await?;
    let required_spread = json!({ "node": { "spread": { "shard": { "mode": "Required" } } } });
    let spec = json!({ "shards": 2, "replicas": 1, "scheduling": required_spread });
    let cluster = context.apply(namespace, "demo", spec).await?;
    let took = cluster.ready(cluster.applied, LIMIT).await?;
    cluster.wait_healthy(2, 1, LIMIT).await?;
    let uid = cluster.get().await?.uid();
    let adopted = services.get("valkey-demo").await?;
    ensure!(
        adopted.owner_references().iter().any(|o| Some(&o.uid) == uid.as_ref()),
        "the restored Service was not adopted"
    );
    let adopted_selector = adopted.spec.and_then(|s| s.selector).unwrap_or_default();
    ensure!(
        adopted_selector.get("valkey.io/cluster-uid") == uid.as_ref(),
        "the Service's selector is {adopted_selector:?}"
    );
    context.say(format_args!("Ready under OpenShift's UID rules after {:.1} s", took.as_secs_f64()));
    Ok(cluster)
}

/// Drains a worker, so that replacements are scheduled while the outgoing members still exist.
async fn check_drain(context: &TestContext, cluster: &Cluster, worker: &str) -> Result<()> {
    let began = Instant::now();
    context.kubectl(&["cordon", worker]).await?;
    let emptied = eventually("the worker to be empty", LIMIT, async || {
        let left = cluster.workers().await?.into_values().filter(|w| w == worker).count();
        ensure!(left == 0, "{left} members are still on {worker}");
        Ok(())
    });
    let emptied = emptied.await;
    context.kubectl(&["uncordon", worker]).await?;
    emptied?;
    cluster.wait_healthy(2, 1, LIMIT).await?;
    context.say(format_args!("{worker} was emptied after {:.1} s", began.elapsed().as_secs_f64()));
    check_compatibility(cluster).await.context("after a drain")
}

/// Checks every Pod against the other tools' rules.
async fn check_compatibility(cluster: &Cluster) -> Result<()> {
    for (name, pod) in cluster.pods().await? {
        let checked = ensure_evictable(&pod)
            .and_then(|()| ensure_not_pinned(&pod))
            .and_then(|()| ensure_opted_out(&pod));
        checked.with_context(|| name)?;
    }
    Ok(())
}

/// Checks that the Pod does not block the Cluster Autoscaler, which removes a worker only if each of its
/// Pods has a known controller or is marked as safe to evict.
fn ensure_evictable(pod: &Pod) -> Result<()> {
    const KNOWN_CONTROLLERS: [&str; 4] = ["ReplicationController", "Job", "ReplicaSet", "StatefulSet"];
    let safe = pod.annotations().get("cluster-autoscaler.kubernetes.io/safe-to-evict");
    let controller = pod.owner_references().iter().find(|o| o.controller == Some(true));
    let has_known_controller = controller.is_some_and(|o| KNOWN_CONTROLLERS.contains(&o.kind.as_str()));
    ensure!(
        safe.is_some_and(|s| s == "true") || (safe.is_none() && has_known_controller),
        "the Cluster Autoscaler could never remove the Pod's worker"
    );
    Ok(())
}

/// Checks that the Pod is not pinned to a worker by name. Karpenter does not provision for such a Pod,
/// and GKE Autopilot rejects it.
fn ensure_not_pinned(pod: &Pod) -> Result<()> {
    let spec = pod.spec.clone().unwrap_or_default();
    let node_affinity = spec.affinity.and_then(|a| a.node_affinity);
    let required = json!(node_affinity.and_then(|n| n.required_during_scheduling_ignored_during_execution));
    let selector = spec.node_selector.unwrap_or_default();
    let names_worker = |text: &str| text.contains("kubernetes.io/hostname") || text.contains("metadata.name");
    ensure!(
        !names_worker(&required.to_string()) && !names_worker(&json!(selector).to_string()),
        "the Pod is pinned to a worker: {required}"
    );
    Ok(())
}

/// Checks that the Pod opts out of service meshes and Velero backups.
fn ensure_opted_out(pod: &Pod) -> Result<()> {
    for (map, key, value) in [
        (pod.labels(), "sidecar.istio.io/inject", "false"),
        (pod.labels(), "istio.io/dataplane-mode", "none"),
        (pod.annotations(), "linkerd.io/inject", "disabled"),
        (pod.labels(), "velero.io/exclude-from-backup", "true"),
    ] {
        ensure!(map.get(key).is_some_and(|v| v == value), "{key} is {:?}", map.get(key));
    }
    Ok(())
}

/// Assigns a UID range to the namespace, as OpenShift does, and rejects Pods outside that range.
async fn simulate_openshift(context: &TestContext, namespace: &str) -> Result<()> {
    let (first, count) = UID_RANGE;
    let range = format!("{first}/{count}");
    let annotations =
        json!({ "openshift.io/sa.scc.uid-range": range, "openshift.io/sa.scc.supplemental-groups": range });
    let body = Patch::Merge(json!({ "metadata": { "annotations": annotations } }));
    let namespaces = Api::<Namespace>::all(context.client.clone());
    namespaces.patch_metadata(namespace, &PatchParams::default(), &body).await?;
    let security = "object.spec.securityContext";
    let rules = [
        format!(
            "has({security}.runAsUser) && {security}.runAsUser >= {first} && {security}.runAsUser < {}",
            first + count
        ),
        format!("has({security}.fsGroup) && {security}.fsGroup == {first}"),
    ];
    let rules: Vec<Value> = rules.iter().map(|rule| json!({ "expression": rule })).collect();
    let pods = json!([{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] }]);
    let namespace_selector = json!({ "matchLabels": { "kubernetes.io/metadata.name": namespace } });
    let policy = json!({ "metadata": { "name": POLICY }, "spec": { "failurePolicy": "Fail", "validations": rules,
        "matchConstraints": { "resourceRules": pods, "namespaceSelector": namespace_selector } } });
    let binding = json!({ "metadata": { "name": POLICY },
        "spec": { "policyName": POLICY, "validationActions": ["Deny"] } });
    // An interrupted run may have left the policy behind.
    remove_policy(context).await?;
    let (policies, bindings) = policy_apis(context);
    policies.create(&PostParams::default(), &serde_json::from_value(policy)?).await?;
    bindings.create(&PostParams::default(), &serde_json::from_value(binding)?).await?;
    eventually("the policy to apply", LIMIT, async || ensure_default_uid_rejected(context, namespace).await)
        .await
}

/// Checks with a dry run that a Pod with the public Valkey images' UID is rejected.
async fn ensure_default_uid_rejected(context: &TestContext, namespace: &str) -> Result<()> {
    let security_context = json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    let container =
        json!({ "name": "a", "image": sandbox::images::PAUSE, "securityContext": security_context });
    let spec = json!({ "containers": [container], "securityContext": { "runAsNonRoot": true, "runAsUser": 999,
        "fsGroup": 999, "seccompProfile": { "type": "RuntimeDefault" } } });
    let pod = serde_json::from_value(json!({ "metadata": { "name": "other" }, "spec": spec }))?;
    let dry_run_params = PostParams { dry_run: true, ..PostParams::default() };
    match Api::<Pod>::namespaced(context.client.clone(), namespace).create(&dry_run_params, &pod).await {
        Ok(_) => bail!("a Pod outside the UID range was admitted"),
        Err(kube::Error::Api(s)) if s.message.contains(POLICY) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn policy_apis(
    context: &TestContext,
) -> (Api<ValidatingAdmissionPolicy>, Api<ValidatingAdmissionPolicyBinding>) {
    (Api::all(context.client.clone()), Api::all(context.client.clone()))
}

async fn remove_policy(context: &TestContext) -> Result<()> {
    let (policies, bindings) = policy_apis(context);
    let is_not_found = |error: &kube::Error| matches!(error, kube::Error::Api(s) if s.is_not_found());
    for removed in [
        bindings.delete(POLICY, &DeleteParams::default()).await.map(drop),
        policies.delete(POLICY, &DeleteParams::default()).await.map(drop),
    ] {
        removed.or_else(|error| if is_not_found(&error) { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}
