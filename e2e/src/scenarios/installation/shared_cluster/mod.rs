//! Tests the admission policy that the `sharedCluster.enabled` chart value installs, as a restricted user who
//! may only write `ValkeyClusters`.
//!
//! The test sets each spec field in turn to a foreign value, meaning one that refers to another team's resource.
//! Either the API server must reject the spec, or the value must end up only in harmless fields of the objects
//! that the operator would create.

mod foreign_values;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use sandbox::{HelmVersion, Sandbox};
use serde_json::{Value, json};
use testkit::every_field::{open_network_specs, permitted_specs};
use valkey_cluster_operator::api::ValkeyCluster;

use self::foreign_values::{unsafe_paths_reached, with_foreign_values};
use super::helm::{Helm, OPERATOR_CHART};
use crate::harness::context::TestContext;
use crate::harness::operator::operator_install::{apply_manifest, has_admission_policies};
use crate::harness::results::Skipped;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "with sharedCluster.enabled, no spec field lets a user gain extra permissions",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(1);
/// The name of the restricted user, who exists only in a `RoleBinding`.
const USER_NAME: &str = "author";
/// The name of the policy and of its binding, for an operator in the namespace `shared`.
const POLICY: &str = "valkey-shared-cluster.shared";
/// Chart values that permit the sample specs in `testkit::every_field`, which together set every spec field.
const ALLOWLIST_VALUES: &str = "sharedCluster.sidecarImages={registry.example/sidecar:*},sharedCluster.serviceAccounts={valkey-*},\
    sharedCluster.serviceTypes={LoadBalancer},sharedCluster.priorityClasses={valkey-*},sharedCluster.taints={valkey},\
    sharedCluster.endpoints={https://storage.example,https://*.storage.example,http://proxy.example:3128,old.example:6379}";

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("installs an admission policy")?;
    if !has_admission_policies(&context.client).await? {
        return Err(Skipped("this Kubernetes has no ValidatingAdmissionPolicy".to_owned()).into());
    }
    let result = check_policy(context, sandbox).await;
    let kinds = "validatingadmissionpolicybindings,validatingadmissionpolicies";
    context.kubectl(&["delete", kinds, POLICY, "--ignore-not-found"]).await?;
    result
}

async fn check_policy(context: &TestContext, sandbox: &Sandbox) -> Result<()> {
    // Pod Security enforces the `restricted` level in the first namespace, and is turned off in the second.
    let (restricted, unlabelled) = (context.namespace().await?, context.namespace().await?);
    context.kubectl(&["label", "namespace", &unlabelled, "pod-security.kubernetes.io/enforce-"]).await?;
    let (user, unenforced_user) = (
        RestrictedUser::new(context, sandbox, &restricted).await?,
        RestrictedUser::new(context, sandbox, &unlabelled).await?,
    );
    let preexisting_spec = json!({ "shards": 1, "paused": true, "imagePullSecrets": [{ "name": "registry" }],
        "podMetadata": { "labels": { "app": "mine" } },
        "backup": { "serviceAccountName": "payments", "storage": { "persistentVolumeClaim": { "claimName": "a" } } } });
    context.apply(&restricted, "earlier", preexisting_spec).await?;

    let helm =
        tokio::task::block_in_place(|| Helm::new(HelmVersion::V4, sandbox.kubeconfig(), &context.progress))?;
    let install = |values: &str| {
        let values = format!("sharedCluster.enabled=true,namespaces={{{restricted},{unlabelled}}},{values}");
        let show_only = "--show-only=templates/shared-cluster.yaml";
        apply_manifest(
            sandbox,
            &helm.run(&[
                "template",
                "a",
                OPERATOR_CHART,
                "--namespace=shared",
                show_only,
                "--set",
                &values,
            ])?,
        )
    };
    install("")?;
    let spec_with_account = json!({ "shards": 1, "serviceAccountName": "valkey-member" });
    eventually("the policy to apply", LIMIT, async || {
        user.ensure_rejected(&spec_with_account, "serviceAccounts").await
    })
    .await?;
    check_defaults(&user, &unenforced_user).await?;
    check_preexisting_cluster(&user).await?;

    install(ALLOWLIST_VALUES)?;
    eventually("the new allowlists to apply", LIMIT, async || {
        user.try_to_create(&spec_with_account).await?.map_err(anyhow::Error::msg)
    })
    .await?;
    check_each_spec_field(context, &user).await?;
    let spec_with_endpoint = |endpoint| json!({ "shards": 1, "backup": { "storage": { "s3": { "bucket": "backups", "secretName": "valkey-a", "endpoint": endpoint } } } });
    user.try_to_create(&spec_with_endpoint("https://eu.storage.example"))
        .await?
        .map_err(anyhow::Error::msg)?;
    user.ensure_rejected(&spec_with_endpoint("https://other.example/.storage.example"), "endpoints").await?;
    let sidecar =
        json!({ "shards": 1, "containers": [{ "name": "a", "image": "registry.example/sidecar:1" }] });
    unenforced_user.ensure_rejected(&sidecar, "enforce=restricted").await?;
    pod_security_refuses_privileges(context, &restricted).await
}

/// Checks the chart's defaults: an ordinary cluster is admitted, and every kind of extra permission is
/// rejected.
async fn check_defaults(user: &RestrictedUser, unenforced_user: &RestrictedUser) -> Result<()> {
    let ordinary = json!({ "shards": 3, "replicas": 1, "exporter": { "enabled": true },
        "users": [{ "name": "default", "enabled": false }, { "name": "app", "passwordSecret": { "name": "valkey-users" } }],
        "backup": { "storage": { "s3": { "bucket": "backups", "secretName": "valkey-bucket" } } } });
    for each_user in [user, unenforced_user] {
        each_user.try_to_create(&ordinary).await?.map_err(anyhow::Error::msg)?;
    }
    let cases: Vec<(String, Value)> = serde_saphyr::from_str(include_str!("refused.yaml"))?;
    for (expected, mut spec) in cases {
        json_patch::merge(&mut spec, &json!({ "shards": 1 }));
        unenforced_user.ensure_rejected(&spec, &expected).await?;
    }
    for (spec, value) in open_network_specs().iter().zip(["egressRules", "egressRules", "foreignClients"]) {
        user.ensure_rejected(spec, value).await?;
    }
    Ok(())
}

/// Checks that a cluster that predates the policy can still be updated, but cannot gain new
/// permissions.
async fn check_preexisting_cluster(user: &RestrictedUser) -> Result<()> {
    let change = async |spec: Value| {
        user.clusters
            .patch("earlier", &PatchParams::default().dry_run(), &Patch::Merge(json!({ "spec": spec })))
            .await
    };
    change(json!({ "shards": 2 })).await.context("changing an unrelated field")?;
    for spec in [
        json!({ "backup": { "serviceAccountName": "billing" } }),
        json!({ "serviceAccountName": "payments" }),
        json!({ "containers": [{ "name": "server", "envFrom": [{ "secretRef": { "name": "registry" } }] }] }),
        json!({ "podMetadata": { "labels": { "app": "payments" } } }),
    ] {
        let refusal =
            change(spec.clone()).await.err().with_context(|| format!("{spec} should have been rejected"))?;
        ensure!(refusal.to_string().contains(POLICY), "{refusal}");
    }
    Ok(())
}

/// Puts a foreign value into each spec field in turn, and checks that it is rejected or reaches only harmless
/// fields.
async fn check_each_spec_field(context: &TestContext, user: &RestrictedUser) -> Result<()> {
    let (mut tried, mut refused) = (0, 0);
    for spec in permitted_specs() {
        user.try_to_create(&spec).await?.map_err(anyhow::Error::msg).with_context(|| format!("{spec}"))?;
        for (field, changed) in with_foreign_values(&spec) {
            tried += 1;
            match user.try_to_create(&changed).await? {
                Ok(admitted) => {
                    let reached = unsafe_paths_reached(&admitted)?;
                    ensure!(
                        reached.is_empty(),
                        "a foreign value of {field} is admitted, and reaches {reached:?}"
                    );
                }
                Err(why) => refused += usize::from(why.contains(POLICY)),
            }
        }
    }
    context.say(format_args!(
        "{tried} foreign values: the policy has refused {refused}, and none has gained a permission"
    ));
    Ok(())
}

/// Checks that Pod Security rejects a privileged Pod that the operator creates. The admission policy
/// relies on this and does not check security contexts itself.
async fn pod_security_refuses_privileges(context: &TestContext, namespace: &str) -> Result<()> {
    let server = json!({ "name": "server", "securityContext": { "privileged": true, "allowPrivilegeEscalation": true } });
    let cluster =
        context.apply(namespace, "privileged", json!({ "shards": 1, "containers": [server] })).await?;
    let is_refused =
        |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|status| status.message.contains("PodSecurity"));
    cluster.wait_for_status("Pod Security to refuse the Pod", LIMIT, is_refused).await?;
    ensure!(cluster.pods().await?.is_empty(), "a privileged Pod was created");
    Ok(())
}

/// A client that acts as the restricted user in one namespace.
struct RestrictedUser {
    clusters: Api<DynamicObject>,
}

impl RestrictedUser {
    async fn new(context: &TestContext, sandbox: &Sandbox, namespace: &str) -> Result<Self> {
        let role = [
            "create",
            "role",
            USER_NAME,
            "--verb=create,patch",
            "--resource=valkeyclusters.valkey.io",
            "-n",
            namespace,
        ];
        context.kubectl(&role).await?;
        context
            .kubectl(&[
                "create",
                "rolebinding",
                USER_NAME,
                "--role",
                USER_NAME,
                "--user",
                USER_NAME,
                "-n",
                namespace,
            ])
            .await?;
        let mut config = Config::from_custom_kubeconfig(
            Kubeconfig::read_from(sandbox.kubeconfig())?,
            &KubeConfigOptions::default(),
        )
        .await?;
        config.auth_info.impersonate = Some(USER_NAME.to_owned());
        let kind = ApiResource::erase::<ValkeyCluster>(&());
        let user = Self { clusters: Api::namespaced_with(Client::try_from(config)?, namespace, &kind) };
        let smallest = json!({ "shards": 1 });
        eventually("the Role to apply", LIMIT, async || {
            user.try_to_create(&smallest).await?.map_err(anyhow::Error::msg)
        })
        .await?;
        Ok(user)
    }

    /// Does a dry-run create, and returns the admitted object or the rejection message.
    async fn try_to_create(&self, spec: &Value) -> Result<Result<DynamicObject, String>> {
        let object = DynamicObject::new("demo", &ApiResource::erase::<ValkeyCluster>(&()))
            .data(json!({ "spec": spec }));
        match self.clusters.create(&PostParams { dry_run: true, field_manager: None }, &object).await {
            Ok(admitted) => Ok(Ok(admitted)),
            Err(kube::Error::Api(status)) if status.code < 500 => Ok(Err(status.message.clone())),
            Err(error) => Err(error.into()),
        }
    }

    /// Checks that the policy rejects `spec` with a message that contains `expected`.
    async fn ensure_rejected(&self, spec: &Value, expected: &str) -> Result<()> {
        let why = self
            .try_to_create(spec)
            .await?
            .err()
            .with_context(|| format!("{spec} should have been rejected"))?;
        ensure!(
            why.contains(POLICY) && why.contains(expected),
            "{spec} was rejected without mentioning {expected:?}: {why}"
        );
        Ok(())
    }
}
