//! The policy by which the API server refuses to delete a cluster with `spec.deletionProtection`.
//!
//! It has a manifest of its own: Kubernetes 1.29 lacks its kinds, and would refuse an installation
//! that contains them. Like the CRD, it serves all operators and outlasts an uninstall.

use kubectl_valkey::checks::facts::DELETION_POLICY;
use serde_json::{Value, json};
use valkey_cluster_core::api;

use super::metadata::global_metadata;

const API_VERSION: &str = "admissionregistration.k8s.io/v1";
/// Whether a cluster may be deleted. A namespace that ends deletes its Pods anyway, so a refusal
/// would save nothing, and would keep the namespace forever. The deletion of the CRD passes no
/// admission for its objects.
const MAY_BE_DELETED: &str = "!has(oldObject.spec) || !has(oldObject.spec.deletionProtection) \
    || !oldObject.spec.deletionProtection || has(namespaceObject.metadata.deletionTimestamp)";
const REFUSAL: &str = "spec.deletionProtection is true. To delete this ValkeyCluster and all its data, \
    set spec.deletionProtection to false first";

/// Returns the policy and its binding.
pub(super) fn protection_objects() -> Vec<Value> {
    let object = |kind: &str, spec: Value| {
        let metadata = global_metadata(DELETION_POLICY);
        json!({ "apiVersion": API_VERSION, "kind": kind, "metadata": metadata, "spec": spec })
    };
    let binding = json!({ "policyName": DELETION_POLICY, "validationActions": ["Deny"] });
    vec![
        object("ValidatingAdmissionPolicy", policy_spec()),
        object("ValidatingAdmissionPolicyBinding", binding),
    ]
}

/// Returns the spec of the policy. `DELETE` is also checked for each object of a collection.
///
/// The defaults of `matchConstraints` are written out. It is applied as a whole, so that another
/// field manager would otherwise conflict with the defaults that the API server has added.
pub(crate) fn policy_spec() -> Value {
    let definition = api::crd().spec;
    let clusters = json!({
        "apiGroups": [definition.group],
        "apiVersions": ["*"],
        "operations": ["DELETE"],
        "resources": [definition.names.plural],
        "scope": "Namespaced",
    });
    json!({
        "failurePolicy": "Fail",
        "matchConstraints": {
            "matchPolicy": "Equivalent",
            "namespaceSelector": {},
            "objectSelector": {},
            "resourceRules": [clusters],
        },
        "validations": [{ "expression": MAY_BE_DELETED, "message": REFUSAL, "reason": "Forbidden" }],
    })
}
