//! Creates clusters with the users of the cluster chart's presets, and checks that `app` may run the commands that
//! applications send.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use ledger::resp::{Credentials, Reply};
use sandbox::HelmVersion;
use serde_json::{Value, json};

use super::changes::{LIMIT, wait_until_settled};
use crate::harness::context::TestContext;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::installation::helm::{CLUSTER_CHART, Helm};

/// The presets' user for applications.
const APP_USER: &str = "app";
/// An `ACL LOG` count large enough to return every entry.
const ALL_ENTRIES: &str = "1000";

/// Applies `spec` with the presets' users, and waits for the cluster. From then on, `cluster` logs in as `app`.
pub(super) async fn create_with_preset_users(
    context: &TestContext,
    cluster: &mut Cluster,
    mut spec: Value,
) -> Result<()> {
    json_patch::merge(&mut spec, &json!({ "users": preset_users(context, &cluster.name)? }));
    cluster.change(spec).await?;
    cluster.login = eventually("a password", LIMIT, async || login(context, cluster, APP_USER).await).await?;
    context.register_cluster(cluster);
    wait_until_settled(cluster).await
}

/// Renders `spec.users`. Both presets must have the same users, so that one cluster tests both.
fn preset_users(context: &TestContext, name: &str) -> Result<Value> {
    let kubeconfig = context.require_sandbox("renders the cluster chart")?.kubeconfig();
    let helm = tokio::task::block_in_place(|| Helm::new(HelmVersion::V4, kubeconfig, &context.progress))?;
    let render = |values| {
        let cluster: Value =
            serde_saphyr::from_str(&helm.run(&["template", name, CLUSTER_CHART, "--set", values])?)?;
        cluster.pointer("/spec/users").cloned().with_context(|| format!("{values} renders no users"))
    };
    let cache = render("preset=cache")?;
    let store = render("preset=store,spec.backup.storage.persistentVolumeClaim.claimName=backups")?;
    ensure!(cache == store, "the presets have different users, so test each of them");
    Ok(cache)
}

/// Reads a user's credentials from its generated Secret.
pub(crate) async fn login(context: &TestContext, cluster: &Cluster, user: &str) -> Result<Credentials> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &cluster.namespace);
    let mut data = secrets.get(&format!("valkey-{}-{user}", cluster.name)).await?.data.unwrap_or_default();
    let password = data.remove("password").context("the Secret has no password")?;
    Ok(Credentials { user: Some(user.to_owned()), password: Some(String::from_utf8(password.0)?) })
}

/// Checks that no node has denied `app` a command, key or channel. A node's log is lost with its Pod, so call this
/// before and after each change. Failed logins are ignored, because `clientMode: Standalone` causes them on purpose.
pub(super) async fn ensure_app_is_never_denied(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let mut admin = cluster.clone();
    admin.login = login(context, cluster, "admin").await?;
    let mut denied = BTreeSet::new();
    for address in cluster.addresses().await?.into_values() {
        let log = Server::at(&admin, address).await?.call(&["ACL", "LOG", ALL_ENTRIES]).await?;
        for entry in log.items().context("ACL LOG did not return a list")? {
            if field(entry, "username")? == APP_USER && field(entry, "reason")? != "auth" {
                denied.insert(field(entry, "object")?.to_owned());
            }
        }
    }
    ensure!(denied.is_empty(), "the ACL LOG shows that {APP_USER} was denied {denied:?}");
    Ok(())
}

fn field<'a>(entry: &'a Reply, name: &str) -> Result<&'a str> {
    let mut pairs = entry.items().unwrap_or_default().chunks(2);
    let pair = pairs.find(|pair| pair.first().and_then(Reply::text) == Some(name));
    pair.and_then(|pair| pair.get(1)?.text()).with_context(|| format!("{entry:?} has no {name}"))
}
