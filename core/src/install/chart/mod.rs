//! The Helm charts: one for the operator, and one for a cluster. Pure: `crdgen` writes the files.
//!
//! Both come from the code that also writes `install.yaml` and the CRD.

mod monitoring;
mod objects;
mod schema;
mod template;
mod values;

use anyhow::Result;
use kube::CustomResourceExt as _;
use serde_json::{Value, json};

use self::objects::Writer;
use self::template::Document;
use super::metadata::{NAMESPACE, kind};
use super::{install, with_image};
use crate::api::ValkeyCluster;
use crate::api::crd::OPERATOR_LABEL;
use crate::resources::labels::{OPERATOR, deployment_selector, operator_selector, own_labels};

/// Name of the chart for one cluster.
const CLUSTER_CHART: &str = "valkey-cluster";
/// Refuses the installation before anything is changed.
const GUARD: &str = "{{- include \"valkey-cluster-operator.refuse-foreign-crd\" $ }}\n";

/// A file of a chart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Its path, which begins with the name of the chart.
    pub path: String,
    /// Its content.
    pub text: String,
}

/// Returns the chart of the operator, with this image as default. `monitoring` has manifests for
/// the Prometheus Operator and dashboards, which are installed if values select them.
///
/// # Errors
/// An object that cannot be written as a template.
pub fn operator(image: &str, monitoring: &[Value]) -> Result<Vec<File>> {
    let mut writer = Writer::new();
    let documents = writer.documents()?;
    let (monitoring, switches) = monitoring::documents(&mut writer, monitoring);
    let (crd, others): (Vec<Document>, _) =
        documents.into_iter().partition(|document| kind(&document.object) == "CustomResourceDefinition");
    let is_right = |document: &Document| kind(&document.object).contains("Role");
    let (rights, others): (Vec<Document>, Vec<Document>) = others.into_iter().partition(is_right);

    let installed = with_image(install(&[])?, image);
    let deployment = installed.iter().find(|object| kind(object) == "Deployment");
    let settings = values::settings(deployment.unwrap_or(&Value::Null), &switches);
    let template = &writer.template;
    let mut files = vec![
        ("Chart.yaml", about(OPERATOR, "An operator for Valkey Cluster")?),
        ("values.yaml", values::defaults(&settings)?),
        ("values.schema.json", json_text(&values::schema(&settings))?),
        ("templates/_helpers.tpl", helpers()?),
        ("templates/NOTES.txt", include_str!("notes.txt").to_owned()),
        ("templates/crd.yaml", format!("{GUARD}{}", template.render(&crd)?)),
        ("templates/rbac.yaml", template.render(&rights)?),
        ("templates/operator.yaml", template.render(&others)?),
    ];
    if !monitoring.is_empty() {
        files.push(("templates/monitoring.yaml", template.render(&monitoring)?));
    }
    Ok(in_chart(OPERATOR, files))
}

/// Returns the chart of one cluster.
///
/// # Errors
/// A file that cannot be written as YAML.
pub fn cluster() -> Result<Vec<File>> {
    let spec = json!({ "type": "object", "additionalProperties": false,
        "properties": { "spec": schema::of_spec(None) } });
    let files = vec![
        ("Chart.yaml", about(CLUSTER_CHART, "A cluster for the operator valkey-cluster-operator")?),
        ("values.yaml", include_str!("cluster/values.yaml").to_owned()),
        ("values.schema.json", json_text(&values::for_dependencies(spec))?),
        ("templates/NOTES.txt", include_str!("cluster/notes.txt").to_owned()),
        ("templates/cluster.yaml", include_str!("cluster/cluster.yaml").to_owned()),
    ];
    Ok(in_chart(CLUSTER_CHART, files))
}

fn in_chart(chart: &str, files: Vec<(&str, String)>) -> Vec<File> {
    files.into_iter().map(|(path, text)| File { path: format!("{chart}/{path}"), text }).collect()
}

fn about(name: &str, description: &str) -> Result<String> {
    let version = env!("CARGO_PKG_VERSION");
    Ok(serde_saphyr::to_string(&json!({ "apiVersion": "v2", "type": "application", "name": name,
        "description": description, "version": version, "appVersion": version, "kubeVersion": ">=1.29.0-0" }))?)
}

fn json_text(value: &Value) -> Result<String> {
    Ok(serde_json::to_string_pretty(value)? + "\n")
}

/// Returns the named templates.
fn helpers() -> Result<String> {
    let mut own = own_labels();
    own.insert(crate::resources::labels::MANAGED_BY.to_owned(), "RELEASE_SERVICE".to_owned());
    let selected: std::collections::BTreeMap<_, _> =
        deployment_selector().into_iter().chain(operator_selector()).collect();
    let (key, value) = OPERATOR_LABEL;
    Ok(include_str!("helpers.tpl")
        .replace("OWN_LABELS", serde_saphyr::to_string(&own)?.trim_end())
        .replace("RELEASE_SERVICE", "{{ .Release.Service }}")
        .replace("SELECTED_LABELS", serde_saphyr::to_string(&selected)?.trim_end())
        .replace("OPERATOR_NAMESPACE", NAMESPACE)
        .replace("CRD_NAME", ValkeyCluster::crd_name())
        .replace("LABEL_KEY", key)
        .replace("LABEL_VALUE", value))
}
