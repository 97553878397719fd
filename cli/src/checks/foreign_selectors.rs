//! Finds third-party Services, `PodDisruptionBudgets` and `NetworkPolicies` that select a cluster's
//! Pods, for example from a Helm release with the same name.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use kube::{Resource, ResourceExt as _};
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::needs::{Needs, Purpose};

use super::{Finding, Level};
use crate::connection::Known;
use crate::namespace_cache::NamespaceCache;

/// Returns a finding for each third-party object that selects the Pods, and for each kind that cannot
/// be listed.
pub(crate) async fn find_foreign_selectors(
    cache: &NamespaceCache,
    desired: &Desired,
    needs: &Needs,
) -> Vec<Finding> {
    let Some(member) = needs.pods.iter().find(|needed| needed.purpose == Purpose::Member) else {
        return Vec::new();
    };
    let pods = MemberPods { desired, labels: member.pod.labels() };
    let services = pods.selected_by(cache.services().await, |service| {
        let match_labels = service.spec.as_ref()?.selector.clone().filter(|labels| !labels.is_empty())?;
        Some(LabelSelector { match_labels: Some(match_labels), match_expressions: None })
    });
    let budgets = pods.selected_by(cache.budgets().await, |budget| budget.spec.as_ref()?.selector.clone());
    let policies = pods.selected_by(cache.network_policies().await, |policy| {
        Some(policy.spec.as_ref()?.pod_selector.clone().unwrap_or_default())
    });
    [services, budgets, policies].concat()
}

/// The cluster's member Pods, as a label selector sees them.
struct MemberPods<'a> {
    desired: &'a Desired,
    /// The labels of a sample member. `match_any` varies the shard index and role to cover the other members.
    labels: &'a BTreeMap<String, String>,
}

impl MemberPods<'_> {
    /// Returns a finding for each of `objects` that selects the Pods and is not managed by the operator.
    fn selected_by<K: Resource<DynamicType = ()>>(
        &self,
        objects: &Known<Vec<K>>,
        selector_of: impl Fn(&K) -> Option<LabelSelector>,
    ) -> Vec<Finding> {
        let kind = K::kind(&());
        match objects {
            Ok(objects) => {
                let foreign = objects.iter().filter(|object| !labels::is_managed(*object));
                foreign
                    .filter_map(|object| {
                        self.check_selector(&kind, &object.name_any(), &selector_of(object)?)
                    })
                    .collect()
            }
            Err(why) => {
                let text = format!("whether another {kind} selects the Pods: {why}");
                vec![Finding::new(&self.desired.key.name, Level::Unchecked, text)]
            }
        }
    }

    /// Returns a finding if the object's selector matches a member. It is a warning if the match is likely to cause
    /// harm.
    fn check_selector(&self, kind: &str, name: &str, selector: &LabelSelector) -> Option<Finding> {
        if !self.match_any(&Selector::try_from(selector.clone()).ok()?) {
            return None;
        }
        let (cluster, text) =
            (&self.desired.key.name, format!("the {kind} {name} also selects the Valkey Pods"));
        let impact = match kind {
            "PodDisruptionBudget" if self.desired.budget => "a Pod with two budgets cannot be evicted",
            "Service" if is_accidental(selector) => "sends its clients to them",
            "NetworkPolicy" if is_accidental(selector) => "its rules apply in addition to allowedClients",
            _ => return Some(Finding::new(cluster, Level::Ok, text)),
        };
        let next = "narrow its selector or delete it; if it belongs to a Helm release, give the cluster another name";
        Some(Finding::new(cluster, Level::Warning, format!("{text}, and {impact}")).with_next_step(next))
    }

    /// Whether the selector matches the primary or a replica of any shard.
    fn match_any(&self, selector: &Selector) -> bool {
        self.desired.shards().any(|shard| {
            let mut labels = self.labels.clone();
            labels.insert(labels::SHARD_INDEX.to_owned(), shard.to_string());
            let matches_replica = selector.matches(&labels);
            labels.insert(labels::ROLE.to_owned(), labels::PRIMARY.to_owned());
            matches_replica || selector.matches(&labels)
        })
    }
}

/// Whether the selector probably matches by accident, because it only uses generic `app.kubernetes.io/` labels that any
/// other installation of Valkey could have.
fn is_accidental(selector: &LabelSelector) -> bool {
    let in_expressions = selector.match_expressions.iter().flatten().map(|expression| &expression.key);
    let keys: Vec<&String> =
        selector.match_labels.iter().flat_map(BTreeMap::keys).chain(in_expressions).collect();
    !keys.is_empty()
        && keys.iter().all(|key| key.starts_with("app.kubernetes.io/") && *key != labels::MANAGED_BY)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn level(kind: &str, match_labels: &Value) -> Option<Level> {
        let mut desired = Desired { shards: 2, budget: true, ..Desired::default() };
        desired.key.name = "cache".to_owned();
        let pods = MemberPods { desired: &desired, labels: &labels::member_selector(&desired.key) };
        let selector = serde_json::from_value(json!({ "matchLabels": match_labels })).unwrap();
        pods.check_selector(kind, "other", &selector).map(|finding| finding.level)
    }

    #[test]
    fn warns_about_same_named_helm_release() {
        let release =
            |name| json!({ "app.kubernetes.io/name": "valkey", "app.kubernetes.io/instance": name });
        for kind in ["Service", "PodDisruptionBudget", "NetworkPolicy"] {
            assert_eq!(level(kind, &release("cache")), Some(Level::Warning));
            assert_eq!(level(kind, &release("sessions")), None);
        }
    }

    #[test]
    fn deliberate_selector_warns_only_for_budgets() {
        for labels in [json!({}), json!({ "valkey.io/role": "primary", "valkey.io/shard-index": "1" })] {
            assert_eq!(level("NetworkPolicy", &labels), Some(Level::Ok));
            assert_eq!(level("PodDisruptionBudget", &labels), Some(Level::Warning));
        }
    }
}
