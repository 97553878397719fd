//! Tests the plain manifests: permissions, cluster-wide and namespaced installs, and the names the code relies on.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use valkey_cluster_core::installation::{CONTAINER, HTTP_PORT, NAMESPACE, deletion_policy_names};
use valkey_cluster_core::model::deletion_policy::DELETION_POLICY;
use valkey_cluster_core::resources::labels::{OPERATOR, operator_labels, operator_selector};
use xtask::chart::render::render_chart;
use xtask::manifests::{
    DELETION_PROTECTION, IMAGE, PLACEHOLDER_NAMESPACE, UNINSTALL, install_yaml, namespaced_yaml,
};

fn parse(yaml: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(yaml).unwrap()
}

fn installed_objects(namespaces: &[String]) -> Vec<Value> {
    parse(&install_yaml(namespaces, IMAGE).unwrap())
}

/// Returns the kind, namespace and name of each object.
fn identities(objects: &[Value]) -> BTreeSet<[String; 3]> {
    let identity = |object: &Value| {
        let fields = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
        fields.map(|field| field.as_str().unwrap_or_default().to_owned())
    };
    objects.iter().map(identity).collect()
}

/// Returns the permissions of a role in the form `verb group/resource`.
fn role_permissions(role: &Value) -> BTreeSet<String> {
    let list =
        |v: &Value| v.as_array().unwrap().iter().map(|x| x.as_str().unwrap().to_owned()).collect::<Vec<_>>();
    let mut permissions = BTreeSet::new();
    for rule in role["rules"].as_array().unwrap() {
        for group in list(&rule["apiGroups"]) {
            for resource in list(&rule["resources"]) {
                permissions
                    .extend(list(&rule["verbs"]).iter().map(|verb| format!("{verb} {group}/{resource}")));
            }
        }
    }
    permissions
}

fn filter_by_kind<'a>(objects: &'a [Value], kind: &str) -> Vec<&'a Value> {
    objects.iter().filter(|o| o["kind"] == kind).collect()
}

#[test]
fn limits_permissions_to_watched_namespaces() {
    let cluster_wide = installed_objects(&[]);
    let restricted = installed_objects(&["a".into(), "b".into()]);
    let mut expected = role_permissions(filter_by_kind(&cluster_wide, "ClusterRole")[0]);
    // Only a cluster-wide installation watches Namespaces.
    expected.retain(|permission| !["list /namespaces", "watch /namespaces"].contains(&permission.as_str()));
    let global = role_permissions(filter_by_kind(&restricted, "ClusterRole")[0]);
    let cluster_scoped = [
        "get admissionregistration.k8s.io/validatingadmissionpolicies",
        "get admissionregistration.k8s.io/validatingadmissionpolicybindings",
        "get /namespaces",
        "list /nodes",
        "watch /nodes",
    ];
    assert_eq!(global, cluster_scoped.map(str::to_owned).into());
    let roles = filter_by_kind(&restricted, "Role");
    for namespace in ["a", "b"] {
        let role = roles.iter().find(|r| r["metadata"]["namespace"] == namespace).unwrap();
        let together: BTreeSet<String> = role_permissions(role).union(&global).cloned().collect();
        assert_eq!(together, expected, "permissions in {namespace} should match a cluster-wide installation");
    }
    let bindings = filter_by_kind(&restricted, "RoleBinding");
    assert_eq!((roles.len(), bindings.len()), (3, 3), "expected one per namespace, plus one for the Lease");
    for binding in bindings {
        let role = roles.iter().find(|r| r["metadata"]["namespace"] == binding["metadata"]["namespace"]);
        assert_eq!(role.unwrap()["metadata"]["name"], binding["roleRef"]["name"]);
    }
    let deployment = filter_by_kind(&restricted, "Deployment")[0].to_string();
    assert!(deployment.contains(r#"{"name":"VALKEY_OPERATOR_NAMESPACES","value":"a,b"}"#), "{deployment}");
}

#[test]
fn grants_no_wildcard_or_escalating_permissions() {
    for objects in [installed_objects(&[]), installed_objects(&["a".into()])] {
        for role in
            filter_by_kind(&objects, "ClusterRole").into_iter().chain(filter_by_kind(&objects, "Role"))
        {
            for permission in role_permissions(role) {
                // The space matches the verb `bind`, but not the name of an admission policy's binding.
                for forbidden in [
                    "*",
                    "escalate",
                    "bind ",
                    "impersonate",
                    "pods/exec",
                    "deletecollection",
                    "roles",
                    "rolebindings",
                ] {
                    assert!(!permission.contains(forbidden), "{permission}");
                }
            }
        }
    }
}

#[test]
fn kustomization_matches_default_image() {
    let kustomization = include_str!("../../../manifests/kustomization.yaml");
    let (name, tag) = IMAGE.rsplit_once(':').unwrap();
    assert!(kustomization.contains(&format!("name: {name}\n")), "{name}");
    assert!(kustomization.contains(&format!("newTag: {tag}\n")), "{tag}");
}

/// The deletion protection policy must stay out of the install manifest, because Kubernetes 1.29 does not serve its
/// API.
#[test]
fn deletion_protection_is_separate_manifest() {
    let objects = parse(DELETION_PROTECTION);
    let (policy, binding) = (&objects[0], &objects[1]);
    assert_eq!(binding["metadata"]["name"], DELETION_POLICY);
    assert_eq!(binding["spec"]["policyName"], policy["metadata"]["name"]);
    assert!(installed_objects(&[]).iter().all(|object| object["apiVersion"] != policy["apiVersion"]));
    let kustomization = include_str!("../../../manifests/kustomization.yaml");
    assert!(kustomization.contains("- deletion-protection.yaml"));
    let crd = serde_json::to_value(valkey_cluster_core::api::crd()).unwrap();
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    assert_eq!(spec["properties"]["deletionProtection"]["type"], "boolean");
}

#[test]
fn operator_may_read_only_its_deletion_policies_and_kube_system() {
    let namespaced = parse(&namespaced_yaml(IMAGE).unwrap());
    for (objects, restricted_in) in
        [(installed_objects(&[]), None), (namespaced, Some(PLACEHOLDER_NAMESPACE))]
    {
        let rules = filter_by_kind(&objects, "ClusterRole")[0]["rules"].as_array().unwrap();
        let rule = rules.iter().find(|rule| rule["apiGroups"][0] == "admissionregistration.k8s.io").unwrap();
        assert_eq!(rule["resourceNames"], json!(deletion_policy_names(restricted_in)));
        let reads_namespace =
            |rule: &&Value| rule["resources"][0] == "namespaces" && rule["verbs"][0] == "get";
        assert_eq!(rules.iter().find(reads_namespace).unwrap()["resourceNames"], json!(["kube-system"]));
    }
}

#[test]
fn rollout_keeps_old_pods_until_a_new_one_is_ready() {
    let objects = installed_objects(&[]);
    assert_eq!(
        filter_by_kind(&objects, "Deployment")[0]["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"],
        0
    );
}

#[test]
fn operator_requires_linux_workers() {
    let objects = installed_objects(&[]);
    let pod = &filter_by_kind(&objects, "Deployment")[0]["spec"]["template"]["spec"];
    assert_eq!(pod["nodeSelector"]["kubernetes.io/os"], "linux");
}

#[test]
fn deployment_matches_constants() {
    let objects = installed_objects(&[]);
    let spec = &filter_by_kind(&objects, "Deployment")[0]["spec"];
    let mut labels = operator_labels();
    labels.extend(operator_selector());
    assert_eq!(spec["template"]["metadata"]["labels"], json!(labels));
    // A Deployment's selector is immutable, so no release may change it.
    let selector = json!({ "app.kubernetes.io/name": OPERATOR, "app.kubernetes.io/instance": OPERATOR });
    assert_eq!(spec["selector"]["matchLabels"], selector);
    let container = &spec["template"]["spec"]["containers"][0];
    assert_eq!(container["name"], CONTAINER);
    assert_eq!(container["ports"][0]["containerPort"], HTTP_PORT);
}

#[test]
fn installed_crd_is_current() {
    let objects = installed_objects(&[]);
    let installed = &filter_by_kind(&objects, "CustomResourceDefinition")[0]["spec"];
    assert!(*installed == json!(valkey_cluster_core::api::crd().spec), "run `cargo xtask generate`");
}

#[test]
#[ignore = "needs Helm"]
fn namespaces_option_matches_chart() {
    let rendered = render_chart(NAMESPACE, &["--set=namespaces={a,b}"]).unwrap();
    let mut printed = installed_objects(&["a".into(), "b".into()]);
    printed.retain(|object| object["kind"] != "Namespace");
    assert_eq!(identities(&printed), identities(&rendered));
    for object in printed {
        assert!(rendered.contains(&object), "{} {} differs", object["kind"], object["metadata"]);
    }
}

#[test]
fn uninstall_keeps_crd_and_namespace() {
    let (installed, deleted) = (identities(&installed_objects(&[])), identities(&parse(UNINSTALL)));
    let kept: Vec<&String> = installed.difference(&deleted).map(|[kind, ..]| kind).collect();
    assert_eq!(kept, ["CustomResourceDefinition", "Namespace"]);
    assert!(deleted.is_subset(&installed));
}

#[test]
fn namespaced_operators_share_no_object() {
    let yaml = namespaced_yaml(IMAGE).unwrap();
    assert!(!yaml.contains(NAMESPACE));
    let objects = parse(&yaml);
    for [kind, namespace, name] in identities(&objects) {
        assert!(namespace == PLACEHOLDER_NAMESPACE || name.ends_with(PLACEHOLDER_NAMESPACE), "{kind} {name}");
    }
    // Required by the OwnerReferencesPermissionEnforcement admission plugin.
    assert!(
        role_permissions(filter_by_kind(&objects, "Role")[0])
            .contains("update valkey.io/valkeyclusters/finalizers")
    );
}

#[test]
fn image_is_replaced_everywhere() {
    let image = "registry/operator:1";
    for yaml in [install_yaml(&[], image), namespaced_yaml(image)] {
        let text = json!(parse(&yaml.unwrap())).to_string();
        assert!(text.contains(image) && !text.contains(IMAGE));
    }
}
