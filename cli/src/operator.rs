//! Finds the operator that manages a namespace. One operator manages all namespaces, or each of
//! several manages some.

use anyhow::{Result, anyhow, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client, ResourceExt as _};
use valkey_cluster_core::install::metadata::NAMESPACE;
use valkey_cluster_core::resources::labels;

use crate::connection::{Connection, sentence};

/// Variable of the operator with the namespaces that it manages, separated by commas. Without it,
/// the operator manages all.
const NAMESPACES: &str = "VALKEY_OPERATOR_NAMESPACES";

/// Returns the Deployments of operators in all namespaces. The first release has no label of its
/// own.
///
/// # Errors
/// If they cannot be listed.
pub async fn deployments(client: Client) -> kube::Result<Vec<Deployment>> {
    let deployments = Api::<Deployment>::all(client);
    let mut found = Vec::new();
    for selector in [labels::operator_selector(), labels::deployment_selector()] {
        if found.is_empty() {
            let selector: Selector = selector.into_iter().collect();
            found = deployments.list(&ListParams::default().labels_from(&selector)).await?.items;
        }
    }
    Ok(found)
}

/// Returns the namespaces that an operator manages; `None` if it manages all.
pub fn selected(deployment: &Deployment) -> Option<Vec<&str>> {
    let template = deployment.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let variables = template.into_iter().flat_map(|pod| &pod.containers).flat_map(|c| c.env.iter().flatten());
    let mut values = variables.filter(|v| v.name == NAMESPACES).filter_map(|v| v.value.as_deref());
    let names = values.find(|names| !names.is_empty())?;
    Some(names.split(',').map(str::trim).collect())
}

/// Returns the operators that manage a namespace. In a healthy installation there is one.
pub fn managers<'a>(deployments: &'a [Deployment], namespace: &str) -> Vec<&'a Deployment> {
    let manages = |d: &&Deployment| selected(d).is_none_or(|names| names.contains(&namespace));
    deployments.iter().filter(manages).collect()
}

/// Returns the namespace in which the operator of another namespace runs; if it is not known, the
/// one of the manifests.
pub fn home(deployments: &[Deployment], namespace: &str) -> String {
    let found = managers(deployments, namespace).first().and_then(|deployment| deployment.namespace());
    found.unwrap_or_else(|| NAMESPACE.to_owned())
}

/// Returns the Pods of the operator that manages the selected namespace, and their API.
///
/// # Errors
/// If they cannot be listed, or there are none.
pub async fn pods(connection: &Connection) -> Result<(Api<Pod>, Vec<String>)> {
    // This needs a right for all namespaces, which few users have.
    let deployments = deployments(connection.client.clone()).await.unwrap_or_default();
    let home = home(&deployments, &connection.namespace);
    let pods: Api<Pod> = Api::namespaced(connection.client.clone(), &home);
    let selector: Selector = labels::operator_selector().into_iter().collect();
    let list = pods.list(&ListParams::default().labels_from(&selector)).await;
    let list = list.map_err(|error| anyhow!(sentence(&error, &format!("list pods in namespace {home}"))))?;
    ensure!(!list.items.is_empty(), "there is no Pod of the operator in namespace {home}");
    Ok((pods, list.items.iter().map(kube::ResourceExt::name_any).collect()))
}
