//! A `ResourceQuota` that limits the number of Pods or Services, or the memory, in a namespace.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::ResourceQuota;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::wait::eventually;

/// The quota's name.
const NAME: &str = "limit";
/// Timeout for Kubernetes to calculate the quota's usage.
const ENFORCEMENT_TIMEOUT: Duration = Duration::from_mins(2);

/// Limits the number of Pods and waits until the quota is enforced.
pub(crate) async fn limit_pods(context: &TestContext, namespace: &str, pods: usize) -> Result<()> {
    limit(context, namespace, json!({ "pods": pods.to_string() })).await
}

/// Limits the number of Services and waits until the quota is enforced.
pub(crate) async fn limit_services(context: &TestContext, namespace: &str, services: usize) -> Result<()> {
    limit(context, namespace, json!({ "services": services.to_string() })).await
}

/// Limits the sum of the Pods' memory limits and waits until the quota is enforced.
pub(crate) async fn limit_memory(context: &TestContext, namespace: &str, quantity: &str) -> Result<()> {
    limit(context, namespace, json!({ "limits.memory": quantity })).await
}

async fn limit(context: &TestContext, namespace: &str, hard: Value) -> Result<()> {
    let quotas: Api<ResourceQuota> = Api::namespaced(context.client.clone(), namespace);
    let quota = json!({ "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": NAME }, "spec": { "hard": hard } });
    quotas.patch(NAME, &PatchParams::apply("scenario").force(), &Patch::Apply(&quota)).await?;
    eventually("the quota to be enforced", ENFORCEMENT_TIMEOUT, async || {
        let status = quotas.get(NAME).await?.status.unwrap_or_default();
        ensure!(json!(status.hard) == hard && status.used.is_some(), "the quota status is {status:?}");
        Ok(())
    })
    .await
}

/// Deletes the quota, if it exists.
pub(crate) async fn remove_limit(context: &TestContext, namespace: &str) -> Result<()> {
    let quotas: Api<ResourceQuota> = Api::namespaced(context.client.clone(), namespace);
    if quotas.get_metadata_opt(NAME).await?.is_some() {
        quotas.delete(NAME, &DeleteParams::default()).await?;
    }
    Ok(())
}
