//! Simulates a `kubectl` user who edits the spec, sets annotations and deletes Pods.

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use simulation::api_server::ApiServer;
use simulation::sim::run::script::Action;
use simulation::sim::state::start::Start;
use valkey_cluster_operator::api::{ValkeyCluster, annotations};
use valkey_cluster_operator::resources::labels;

use crate::world::NAMESPACE;
use crate::world::certificates::{Issued, SECRET};

/// The name of the cluster.
pub(crate) const NAME: &str = "c";

/// A simulated user with their own API client.
pub(crate) struct User {
    api: ApiServer,
    client: kube::Client,
    /// The test CAs and certificates issued so far.
    pub issued: Issued,
    /// The current `spec.users`.
    users: Vec<Value>,
    /// The number of password rotations requested so far.
    rotations: u32,
    /// The current `spec.replicas`.
    pub replicas: u16,
    pub paused: bool,
}

impl User {
    /// Creates the script's initial cluster.
    pub(crate) fn new(api: &ApiServer, start: &Start) -> Self {
        let mode =
            |required: bool| json!({ "shard": { "mode": if required { "Required" } else { "Preferred" } } });
        let cluster = json!({
            "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster",
            "metadata": { "namespace": NAMESPACE, "name": NAME },
            "spec": {
                "shards": start.shards, "replicas": start.replicas, "image": "valkey:9",
                // There is no kube-proxy to route Service IPs on the loopback network.
                "networking": { "addresses": "Pod" },
                "scheduling": {
                    "node": { "spread": mode(start.strict_workers) },
                    "zone": { "spread": mode(start.strict_zones) },
                },
            },
        });
        api.put(&serde_json::from_value::<ValkeyCluster>(cluster).unwrap());
        Self {
            api: api.clone(),
            client: api.client(NAMESPACE),
            issued: Issued::default(),
            users: Vec::new(),
            rotations: 0,
            replicas: start.replicas,
            paused: false,
        }
    }

    /// Applies the event if it is a spec change.
    pub(crate) async fn apply_spec_change(&mut self, action: &Action) {
        let spec = match action {
            Action::Shards(n) => json!({ "shards": n }),
            Action::Replicas(n) => {
                self.replicas = *n;
                json!({ "replicas": n })
            }
            Action::Image(name) => json!({ "image": name }),
            Action::MaxDisruptedShards(n) => json!({ "maxDisruptedShards": n }),
            Action::Config(key, value) => json!({ "config": { key: value } }),
            Action::Paused(enabled) => {
                self.paused = *enabled;
                json!({ "paused": enabled })
            }
            Action::Purge(enabled) => json!({ "purgeKeysOnRebalance": enabled }),
            Action::User(name, rule) => {
                self.users.retain(|user| user["name"] != *name);
                let user = |rule: &String| json!({ "name": name, "nopass": true, "permissions": rule });
                self.users.extend(rule.as_ref().map(user));
                json!({ "users": self.users })
            }
            _ => return,
        };
        self.patch(json!({ "spec": spec })).await;
    }

    /// Stores the test certificate named `leaf` and the named CAs in the TLS Secret, and enables TLS. If `leaf` is
    /// `off`, disables TLS instead.
    pub(crate) async fn set_certificate(&mut self, leaf: &str, authorities: &[String]) {
        if leaf == "off" {
            self.patch(json!({ "spec": { "networking": { "tls": null } } })).await;
            return;
        }
        self.api.put(&self.issued.secret(leaf, authorities));
        let tls = json!({ "certificates": { "server": { "secretName": SECRET } } });
        self.patch(json!({ "spec": { "networking": { "tls": tls } } })).await;
    }

    /// Requests new passwords for the system users.
    pub(crate) async fn rotate_passwords(&mut self) {
        self.rotations += 1;
        self.annotate(annotations::ROTATE, &self.rotations.to_string()).await;
    }

    /// Annotates the cluster to tell the operator that the nodes with these comma-separated IDs are dead.
    pub(crate) async fn declare_dead(&self, ids: &str) {
        self.annotate(annotations::GONE, ids).await;
    }

    async fn annotate(&self, key: &str, value: &str) {
        self.patch(json!({ "metadata": { "annotations": { key: value } } })).await;
    }

    /// Applies a merge patch to the `ValkeyCluster`.
    pub(crate) async fn patch(&self, body: Value) {
        let api: Api<ValkeyCluster> = Api::namespaced(self.client.clone(), NAMESPACE);
        api.patch(NAME, &PatchParams::default(), &Patch::Merge(body)).await.unwrap();
    }

    /// Runs `kubectl delete pod`, with `--force` if asked.
    pub(crate) async fn delete(&self, pod: &Pod, force: bool) {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), NAMESPACE);
        let params = if force { DeleteParams::default().grace_period(0) } else { DeleteParams::default() };
        // The Pod may be gone already.
        let _ = api.delete(&pod.name_any(), &params).await;
    }

    /// Introduces drift: edits the ConfigMap, strips one Pod's labels, and gives a second Pod the wrong
    /// shard label.
    pub(crate) async fn introduce_drift(&self) {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), NAMESPACE);
        let mut names: Vec<String> =
            pods.list(&ListParams::default()).await.unwrap().iter().map(ResourceExt::name_any).collect();
        names.sort();
        for (name, labels) in names.iter().zip([json!(null), json!({ labels::SHARD_INDEX: "7" })]) {
            let body = json!({ "metadata": { "labels": labels } });
            pods.patch(name, &PatchParams::default(), &Patch::Merge(body)).await.unwrap();
        }

        let api: Api<ConfigMap> = Api::namespaced(self.client.clone(), NAMESPACE);
        let body = json!({ "data": { "valkey.conf": "# changed by a user\n" } });
        api.patch(&labels::common_name(NAME), &PatchParams::default(), &Patch::Merge(body)).await.unwrap();
    }
}
