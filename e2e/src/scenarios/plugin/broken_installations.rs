//! Breaks an installation in common ways, and expects `kubectl valkey check` to report each problem
//! with a next step.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use sandbox::Sandbox;
use serde_json::{Value, json};

use super::program::Plugin;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::block_port;
use crate::harness::load::test_data::write_keys;
use crate::harness::operator::operator_install::{self, DEPLOYMENT, NAMESPACE};
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "kubectl valkey check reports installation problems and how to fix them",
    run: |context| run(context).boxed_local(),
};

/// Timeout for a problem to be reported. The Lease expires 15 s after the leader stops.
const TIMEOUT: Duration = Duration::from_mins(1);
/// This operator's CRD, as a kubectl resource name.
const CRD: &str = "crd/valkeyclusters.valkey.io";

/// The warnings that `check` is expected to give for this scenario's healthy cluster.
const EXPECTED_WARNINGS: [&str; 4] =
    ["(KnownFault)", "there are no backups", "there is no memory limit", "no password is needed"];

/// kubectl commands that break the installation, each with the expected finding. They are cumulative,
/// and the operator is reinstalled afterwards.
const BREAKING_COMMANDS: [(&[&str], &str); 5] = [
    (&["delete", "clusterrolebinding", "valkey-cluster-operator"], "the operator is missing permissions"),
    (
        &[
            "patch",
            CRD,
            "--type=json",
            r#"-p=[{"op":"remove","path":"/spec/versions/0/schema/openAPIV3Schema/properties/status/properties/functions"}]"#,
        ],
        "the CustomResourceDefinition is too old",
    ),
    (&["cordon", "w1", "w2", "w3"], "Pods are on cordoned workers"),
    (&["delete", "-n", NAMESPACE, "deployment", DEPLOYMENT], "no operator is installed"),
    (&["label", CRD, "--overwrite", "valkey.io/operator=other"], "belongs to another operator"),
];

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("breaks the operator installation")?;
    let namespace = context.namespace().await?;
    let cluster = context.apply_tls(&namespace, "demo", spec("32mb")).await?;
    let plugin = Plugin::new(context, sandbox, &namespace).await?;
    cluster.ready(cluster.applied, TIMEOUT).await?;
    let is_expected =
        |f: &Finding| f.level == "ok" || EXPECTED_WARNINGS.iter().any(|text| f.text.contains(text));
    eventually("Kubernetes to count the members as Ready", TIMEOUT, async || {
        let reported = findings(&plugin)?;
        ensure!(
            reported.iter().all(is_expected),
            "unexpected findings for a healthy installation: {reported:?}"
        );
        ensure!(
            reported.iter().any(|f| f.text.ends_with("follow a redirect")),
            "the client connection check did not run: {reported:?}"
        );
        Ok(())
    })
    .await?;
    check_latent_problems(context, &plugin).await?;
    check_broken_cluster(context, sandbox, &plugin, &cluster).await?;
    let result = check_broken_installation(context, &plugin).await;
    context.kubectl(&["uncordon", "w1", "w2", "w3"]).await?;
    operator_install::install_operator(sandbox, &context.client).await?;
    result
}

fn spec(memory: &str) -> Value {
    json!({ "shards": 1, "replicas": 1, "config": { "maxmemory": memory } })
}

/// One finding from `check`.
#[derive(Debug)]
struct Finding {
    level: String,
    text: String,
    /// The suggested next step.
    next: String,
}

fn findings(plugin: &Plugin) -> Result<Vec<Finding>> {
    let output = plugin.output(&["check", "demo", "-o", "json"])?;
    let entries: Vec<Value> = serde_json::from_slice(&output.stdout)
        .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    let parsed = entries.iter().map(|finding| {
        let field = |name| finding.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        Finding { level: field("level"), text: field("text"), next: field("next") }
    });
    Ok(parsed.collect())
}

/// Waits for a failure or warning that contains `text`, and checks that it suggests a next step.
pub(super) async fn wait_for_finding(context: &TestContext, plugin: &Plugin, text: &str) -> Result<()> {
    let description = format!("the finding {text:?}");
    let finding = eventually(&description, TIMEOUT, async || {
        let mut reported = findings(plugin)?;
        let index = reported.iter().position(|f| f.text.contains(text) && f.level != "ok");
        index.map(|index| reported.swap_remove(index)).with_context(|| format!("{reported:?}"))
    });
    let finding = finding.await?;
    ensure!(!finding.next.is_empty(), "no next step: {finding:?}");
    context.say(format_args!("{}: {} -> {}", finding.level, finding.text, finding.next));
    Ok(())
}

/// Adds a quota and a disruption budget that leave the cluster healthy but would block its next repair
/// or drain.
async fn check_latent_problems(context: &TestContext, plugin: &Plugin) -> Result<()> {
    let budget = ["pdb", "other", "--selector=valkey.io/cluster=demo", "--max-unavailable=1"];
    for (object, text) in
        [(&["quota", "other", "--hard=pods=2"][..], "cannot create its Pod"), (&budget, "cannot evict a Pod")]
    {
        context.kubectl(&[&["create", "-n", &plugin.namespace], object].concat()).await?;
        wait_for_finding(context, plugin, text).await?;
    }
    context.kubectl(&["delete", "-n", &plugin.namespace, "quota,pdb", "other"]).await.map(drop)
}

/// Checks the findings for full memory, a missing image, an expired certificate and a blocked client port.
async fn check_broken_cluster(
    context: &TestContext,
    sandbox: &Sandbox,
    plugin: &Plugin,
    cluster: &Cluster,
) -> Result<()> {
    let error = write_keys(context, cluster, 50_000, 1000)
        .await
        .err()
        .context("writing 50 MB should exceed a maxmemory of 32 MB")?;
    ensure!(format!("{error:#}").contains("OOM"), "{error:#}");
    wait_for_finding(context, plugin, "of maxmemory is in use").await?;

    let mut broken_spec = spec("128mb");
    let fields = broken_spec.as_object_mut().context("the spec should be an object")?;
    fields.insert("image".to_owned(), json!("docker.io/valkey/valkey:missing"));
    cluster.change(broken_spec).await?;
    wait_for_finding(context, plugin, "ImagePullBackOff").await?;
    cluster.change(spec("128mb")).await?;
    cluster.ready(std::time::Instant::now(), TIMEOUT).await?;

    let pki = cluster.pki.as_ref().context("the cluster has no TLS")?;
    pki.issue_expiring_in(&context.client, pki.first(), -1).await?;
    wait_for_finding(context, plugin, "tls.crt expired on").await?;
    pki.issue(&context.client, pki.first()).await?;

    let replica = cluster.replica_of(0, &cluster.primary_of(0).await?).await?;
    let (addresses, workers) = (cluster.addresses().await?, cluster.workers().await?);
    let location =
        addresses.get(&replica).zip(workers.get(&replica)).context("the replica has no address or worker")?;
    // Block only the replica's client port. The other nodes still reach it over the cluster bus, so the
    // operator does not replace it, and the fault lasts until it is repaired.
    let firewall = block_port(sandbox, location.1, location.0.ip(), CLIENT_PORT)?;
    wait_for_finding(context, plugin, "network: ").await?;
    firewall.repair()
}

/// Checks the findings for a second operator, a stopped operator and each of `BREAKING_COMMANDS`.
async fn check_broken_installation(context: &TestContext, plugin: &Plugin) -> Result<()> {
    let deployments: Api<Deployment> = Api::namespaced(context.client.clone(), NAMESPACE);
    let mut second = deployments.get(DEPLOYMENT).await?;
    second.metadata.name = Some("second".to_owned());
    second.metadata.resource_version = None;
    second.metadata.uid = None;
    if let Some(spec) = &mut second.spec {
        spec.replicas = Some(0);
    }
    deployments.create(&PostParams::default(), &second).await?;
    let reported = wait_for_finding(context, plugin, "2 operators manage the same clusters").await;
    deployments.delete("second", &DeleteParams::default()).await?;
    reported?;
    // Stop the operator before removing its permissions, or the `permissions` scenario would find
    // denied requests.
    operator_install::scale_operator(&context.client, 0).await?;
    wait_for_finding(context, plugin, "it is scaled to 0").await?;
    // The status still says Ready, but no operator is running to keep it up to date.
    let waited = plugin.output(&["status", "demo", "--until", "Ready", "--timeout", "2s"])?;
    ensure!(waited.status.code() == Some(1), "a stale status should not count as Ready: {waited:?}");
    for (change, text) in BREAKING_COMMANDS {
        context.kubectl(change).await?;
        wait_for_finding(context, plugin, text).await?;
    }
    Ok(())
}
