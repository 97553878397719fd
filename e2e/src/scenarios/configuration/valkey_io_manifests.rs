//! Tests that manifests written for the valkey-io operator (the Valkey project's own) also work with this one, and
//! that reapplying a manifest changes nothing.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;

use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "manifests for the valkey-io operator work, and a second apply finds no difference",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

/// A manifest with the fields that the valkey-io operator's samples use.
const VALKEY_IO_MANIFEST: &str = r#"
apiVersion: v1
kind: ServiceAccount
metadata: {name: valkey-sa}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata: {name: logins}
# kubectl calls a Secret with stringData changed at each apply.
data: {old: Zm9ybWVyLXBhc3N3b3Jk, new: cHJlc2VudC1wYXNzd29yZA==}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: theirs}
spec:
  shards: 1
  replicasPerShard: 1
  workloadType: StatefulSet
  podDisruptionBudget: Managed
  serviceAccountName: valkey-sa
  acl:
    users:
    - {name: default, password: {type: Any}, permissions: "~* &* +@all"}
    - name: alice
      password: {secret: {name: logins, keys: [old, new]}}
      commands: {allow: ["@read", "@connection"], deny: ["@dangerous"]}
      keys: {readOnly: ["shared:*"]}
    - {name: charlie, state: Disabled}
"#;

/// Unsupported fields, each with a substring of the expected error.
const UNSUPPORTED_FIELDS: [(&str, &str); 5] = [
    ("networking: {preferredEndpointType: Hostname}", "use spec.networking.discovery"),
    ("scheduling: {node: {spread: {shards: {mode: Required}}}}", "use spec.scheduling.node.spread.shard"),
    ("persistence: {size: 1Gi}", "persistence is not supported"),
    ("acl: {systemUsers: {passwordRotation: {intervalDays: 30}}}", "valkey.io/rotate-passwords"),
    ("workloadType: Deployment", "remove spec.workloadType"),
];

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let file = std::env::temp_dir().join(format!("{namespace}.yaml"));
    let manifests = Manifests { context, namespace: &namespace, file };
    manifests.apply(VALKEY_IO_MANIFEST, "strict").await?;
    manifests.check_unchanged(VALKEY_IO_MANIFEST).await.context("fields of the valkey-io operator")?;
    for (field, expected) in UNSUPPORTED_FIELDS {
        manifests.check_rejected(field, expected).await?;
    }
    let sample_count = manifests.check_samples().await?;

    let cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, "theirs");
    let ready = cluster.ready(cluster.applied, LIMIT).await?;
    cluster.wait_healthy(1, 1, LIMIT).await?;
    let has_users = |c: &valkey_cluster_operator::api::ValkeyCluster| {
        let conditions = c.status.iter().flat_map(|s| &s.conditions);
        conditions.into_iter().any(|c| c.type_ == "UsersReady" && c.status == "True")
    };
    cluster.wait_for_status("all nodes to have the users", LIMIT, has_users).await?;
    let accounts = cluster.pods().await?.into_values().map(|pod| pod.spec?.service_account_name);
    ensure!(accounts.flatten().all(|name| name == "valkey-sa"), "a Pod has the wrong ServiceAccount");
    context
        .say(format_args!("Ready after {:.1} s; {sample_count} samples applied twice", ready.as_secs_f64()));
    Ok(std::fs::remove_file(&manifests.file)?)
}

/// Runs kubectl on manifests in one namespace.
struct Manifests<'a> {
    context: &'a TestContext,
    namespace: &'a str,
    /// Where the manifest is written for kubectl.
    file: PathBuf,
}

impl Manifests<'_> {
    async fn kubectl(&self, verb: &str, manifest: &str, extra_args: &[&str]) -> Result<String> {
        std::fs::write(&self.file, manifest)?;
        let path = self.file.to_string_lossy();
        self.context.kubectl(&[&[verb, "-n", self.namespace, "-f", &path], extra_args].concat()).await
    }

    async fn apply(&self, manifest: &str, validation: &str) -> Result<String> {
        self.kubectl("apply", manifest, &[&format!("--validate={validation}")]).await
    }

    /// Reapplies a manifest in each validation mode and checks that nothing changes. `kubectl diff`
    /// fails if it finds a difference.
    async fn check_unchanged(&self, manifest: &str) -> Result<()> {
        for validation in ["strict", "warn", "ignore"] {
            let output = self.apply(manifest, validation).await?;
            let changed = output.lines().find(|line| !line.ends_with(" unchanged"));
            ensure!(changed.is_none(), "reapplying with --validate={validation} made changes: {output}");
        }
        self.kubectl("diff", manifest, &[]).await.context("kubectl diff")?;
        Ok(())
    }

    /// Checks that a field is rejected even with kubectl validation turned off.
    async fn check_rejected(&self, field: &str, expected: &str) -> Result<()> {
        let manifest = format!(
            "apiVersion: valkey.io/v1alpha1\nkind: ValkeyCluster\nmetadata: {{name: refused}}\nspec:\n  shards: 1\n  {field}\n"
        );
        for validation in ["strict", "ignore"] {
            let Err(error) = self.apply(&manifest, validation).await else {
                bail!("{field} should be rejected")
            };
            let error = format!("{error:#}");
            ensure!(
                error.contains(expected),
                "{field} was rejected without mentioning {expected:?}: {error}"
            );
        }
        Ok(())
    }

    /// Checks that reapplying each sample cluster changes nothing, and returns the number of samples. They are
    /// annotated as paused, so that the operator creates no Pods.
    async fn check_samples(&self) -> Result<usize> {
        let directory = crate::root().join("manifests/samples");
        let mut count = 0;
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            let text = std::fs::read_to_string(&path)?;
            // One sample also contains cert-manager Certificates.
            let cluster = text.split("\n---\n").find(|part| part.contains("kind: ValkeyCluster"));
            let cluster = cluster.with_context(|| format!("{} has no cluster", path.display()))?;
            let paused = cluster.replacen(
                "metadata:\n",
                "metadata:\n  annotations: {valkey.io/pause-reconciliation: \"true\"}\n",
                1,
            );
            self.apply(&paused, "strict").await?;
            self.check_unchanged(&paused).await.with_context(|| path.display().to_string())?;
            count += 1;
        }
        Ok(count)
    }
}
