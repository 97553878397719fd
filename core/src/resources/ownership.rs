//! Detects name conflicts with existing objects that do not belong to the cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::labels::{CLUSTER, CLUSTER_UID, MANAGED_BY, OPERATOR};
use crate::model::Advice;

/// Returns a message that explains the conflict and the fix. Returns `None` if this operator created
/// the object, either for this cluster or for a predecessor of the same name.
pub fn ownership_conflict(kind: &str, object: &ObjectMeta, cluster_uid: &str) -> Option<Advice> {
    let manager = object.labels.as_ref().and_then(|labels| labels.get(MANAGED_BY));
    let annotated_uid = object.annotations.as_ref().and_then(|annotations| annotations.get(CLUSTER_UID));
    let controller = object.owner_references.iter().flatten().find(|owner| owner.controller == Some(true));
    let is_own = manager.is_some_and(|manager| manager == OPERATOR)
        || annotated_uid.is_some_and(|uid| uid == cluster_uid)
        || controller.is_some_and(|owner| owner.uid == cluster_uid);
    let ownership = match (manager, controller) {
        _ if is_own => return None,
        (Some(manager), _) => format!("is managed by {manager}"),
        (None, Some(owner)) => format!("belongs to {} {}", owner.kind, owner.name),
        (None, None) => "was not created by this operator".to_owned(),
    };
    let name = object.name.as_deref().unwrap_or_default();
    let problem = format!("{kind} {name} {ownership}, so it is left unchanged");
    Some(Advice::new(problem, "remove it if nothing else uses it"))
}

/// Returns a conflict message if an operator-managed object belongs to a different cluster. For
/// example, the per-node Service for Pod `valkey-a-0-1` has the same name as the client Service for
/// cluster `a-0-1`.
pub fn other_cluster_conflict(kind: &str, object: &ObjectMeta, cluster: &str) -> Option<Advice> {
    let other = object.labels.as_ref()?.get(CLUSTER).filter(|other| *other != cluster)?;
    let name = object.name.as_deref().unwrap_or_default();
    let problem = format!("{kind} {name} belongs to the cluster {other}, so it is left unchanged");
    Some(Advice::new(problem, "use a different name for one of the two clusters"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn detects_foreign_objects() {
        let conflict =
            |metadata: Value| ownership_conflict("Service", &serde_json::from_value(metadata).unwrap(), "u");
        let owner =
            |uid| json!([{ "apiVersion": "v1", "kind": "App", "name": "a", "uid": uid, "controller": true }]);
        assert!(
            conflict(json!({ "name": "s" }))
                .unwrap()
                .problem
                .starts_with("Service s was not created by this operator")
        );
        assert!(
            conflict(json!({ "labels": { MANAGED_BY: "Helm" } }))
                .unwrap()
                .problem
                .contains("is managed by Helm")
        );
        assert!(
            conflict(json!({ "ownerReferences": owner("other") }))
                .unwrap()
                .problem
                .contains("belongs to App a")
        );
        assert_eq!(conflict(json!({ "labels": { MANAGED_BY: OPERATOR } })), None);
        assert_eq!(
            conflict(json!({ "labels": { MANAGED_BY: "Helm" }, "ownerReferences": owner("u") })),
            None
        );
        assert_eq!(conflict(json!({ "annotations": { CLUSTER_UID: "u" } })), None);
    }

    #[test]
    fn detects_name_collision_between_clusters() {
        let object =
            serde_json::from_value(json!({ "name": "valkey-a-0-1", "labels": { CLUSTER: "a" } })).unwrap();
        assert_eq!(other_cluster_conflict("Service", &object, "a"), None);
        assert!(
            other_cluster_conflict("Service", &object, "a-0-1")
                .unwrap()
                .problem
                .contains("belongs to the cluster a,")
        );
    }
}
