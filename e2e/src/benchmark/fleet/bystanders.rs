//! Clones a cluster by copying its objects to other namespaces.
//!
//! The clones keep the original's Pod IPs, cluster IPs and passwords. The operator therefore monitors
//! and probes real servers for every cluster, although only six servers are running.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use simulation::api_server::ApiServer;
use valkey_cluster_operator::api::ValkeyCluster;

/// The namespace and UID of the cluster that is cloned. Cloning replaces this string, so it must not appear
/// anywhere else in the objects.
pub(super) const PROTOTYPE: &str = "prototype";

/// Clones the cluster into `namespaces`, assigning each Pod to the next of `workers`. The operator must not be
/// running, or it would see a partial clone and create the missing objects itself.
pub(super) fn copy_prototype(
    api: &ApiServer,
    namespaces: &[String],
    mut workers: impl Iterator<Item = String>,
) -> Result<()> {
    copy_kind::<ValkeyCluster>(api, namespaces, |_| {})?;
    copy_kind::<Secret>(api, namespaces, |_| {})?;
    copy_kind::<ConfigMap>(api, namespaces, |_| {})?;
    copy_kind::<Service>(api, namespaces, |_| {})?;
    copy_kind::<NetworkPolicy>(api, namespaces, |_| {})?;
    copy_kind::<PodDisruptionBudget>(api, namespaces, |_| {})?;
    copy_kind::<Pod>(api, namespaces, |pod| pod.spec.get_or_insert_default().node_name = workers.next())
}

fn copy_kind<K>(api: &ApiServer, namespaces: &[String], mut adjust: impl FnMut(&mut K)) -> Result<()>
where
    K: Resource<DynamicType = ()> + Serialize + DeserializeOwned,
{
    let mut originals = api.all::<K>();
    originals.retain(|object| object.namespace().as_deref() == Some(PROTOTYPE));
    let text = serde_json::to_string(&originals)?;
    for namespace in namespaces {
        let copies: Vec<K> = serde_json::from_str(&text.replace(PROTOTYPE, namespace))
            .context("cannot parse a cloned object")?;
        for mut copy in copies {
            copy.meta_mut().uid.take_if(|uid| uid != namespace);
            adjust(&mut copy);
            api.put(&copy);
        }
    }
    Ok(())
}
