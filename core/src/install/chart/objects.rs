//! The objects of `install.yaml` with values of the chart in place of fixed ones.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::template::{ChartTemplate, Document};
use crate::api::DEFAULT_IMAGE;
use crate::install::metadata::{NAMESPACE, kind};
use crate::install::variants::{add_suffix, replace};
use crate::install::{install, rbac};
use crate::resources::labels::{OPERATOR, own_labels};

const POD: &str = "/spec/template/spec";
const IMAGE_FIELD: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/image";

/// Adds the variables of the operator that are values of the chart.
const ENVIRONMENT: &str = "\
{{- with $.Values.namespaces }}
- name: VALKEY_OPERATOR_NAMESPACES
  value: {{ join \",\" . | quote }}
{{- end }}
{{- with $.Values.logFormat }}
- name: VALKEY_OPERATOR_LOG_FORMAT
  value: {{ . | quote }}
{{- end }}
{{- with $.Values.logLevel }}
- name: VALKEY_OPERATOR_LOG_LEVEL
  value: {{ . | quote }}
{{- end }}
{{- with $.Values.concurrency }}
- name: VALKEY_OPERATOR_CONCURRENCY
  value: {{ int . | quote }}
{{- end }}
{{- with $.Values.extraEnv }}
{{- toYaml . | nindent COLUMN }}
{{- end }}";

const USER: &str = "\
{{- with $.Values.runAsUser }}
runAsUser: {{ int64 . }}
runAsGroup: {{ int64 . }}
{{- end }}";

const KEEP: &str = "\
{{- if $.Values.crds.keep }}
annotations:
  helm.sh/resource-policy: keep
{{- end }}";

/// Writes the objects of the installation into a template.
pub(super) struct Writer {
    pub(super) template: ChartTemplate,
    /// Marks for the namespace of the release, for the end of global names, and for each namespace
    /// in a loop.
    namespace: String,
    suffix: String,
    each: String,
}

impl Writer {
    pub(super) fn new() -> Self {
        let mut template = ChartTemplate::default();
        Self {
            namespace: template.expression("$.Release.Namespace | quote"),
            suffix: template.expression("include \"valkey-cluster-operator.suffix\" $"),
            each: template.expression("$namespace | quote"),
            template,
        }
    }

    /// Returns all objects of the installation.
    ///
    /// # Errors
    /// An object without a field that the chart replaces.
    pub(super) fn documents(&mut self) -> Result<Vec<Document>> {
        let mut documents = Vec::new();
        for object in install(&[])? {
            let kind = kind(&object).to_owned();
            // Helm creates the namespace of a release itself.
            if kind != "Namespace" {
                let mut object = self.placed(object);
                let around =
                    self.adapt(&kind, &mut object).with_context(|| format!("{kind} in the chart"))?;
                documents.push(Document { around: around.map(str::to_owned), object });
            }
        }
        for object in install(std::slice::from_ref(&self.each))? {
            if object.pointer("/metadata/namespace").is_some_and(|namespace| *namespace == self.each) {
                let around = Some("range $namespace := $.Values.namespaces".to_owned());
                documents.push(Document { around, object: self.placed(object) });
            }
        }
        Ok(documents)
    }

    /// Puts an object into the namespace of the release, with the labels of the chart.
    pub(super) fn placed(&mut self, mut object: Value) -> Value {
        add_suffix(&mut object, &self.suffix);
        replace(&mut object, NAMESPACE, &self.namespace);
        let own = own_labels();
        if let Some(labels) = object.pointer_mut("/metadata/labels") {
            if let Some(labels) = labels.as_object_mut() {
                labels.retain(|key, value| own.get(key).is_none_or(|own| value != own));
            }
            let include = "{{- include \"valkey-cluster-operator.labels\" $ | nindent COLUMN }}";
            self.template.add_lines(labels, include);
        }
        object
    }

    /// Puts values of the chart into an object. Returns the condition under which it is installed.
    fn adapt(&mut self, kind: &str, object: &mut Value) -> Result<Option<&'static str>> {
        let labels = object.pointer("/metadata/labels").and_then(Value::as_object);
        let is_for_teams =
            labels.is_some_and(|labels| labels.keys().any(|key| key.contains("/aggregate-to-")));
        Ok(match kind {
            "CustomResourceDefinition" => {
                self.template.add_lines(at(object, "/metadata")?, KEEP);
                self.default_image(at(object, IMAGE_FIELD)?)?;
                Some("if $.Values.crds.install")
            }
            "ClusterRole" if is_for_teams => Some("if $.Values.teamRoles"),
            "ClusterRole" => {
                self.rights(at(object, "/rules")?);
                None
            }
            "PriorityClass" => Some("if not $.Values.priorityClassName"),
            // A budget for a single Pod would block every drain.
            "PodDisruptionBudget" => Some("if gt (int $.Values.replicas) 1"),
            "Deployment" => {
                self.deployment(object)?;
                None
            }
            _ => None,
        })
    }

    /// Puts the value `defaultImage` into the default and the description of `spec.image`.
    fn default_image(&mut self, field: &mut Value) -> Result<()> {
        let image = self.template.expression(&format!("$.Values.defaultImage | default \"{DEFAULT_IMAGE}\""));
        for path in ["/default", "/description"] {
            let text = at(field, path)?;
            *text = text.as_str().unwrap_or_default().replace(DEFAULT_IMAGE, &image).into();
        }
        Ok(())
    }

    /// Leaves only the rights outside of namespaces if the operator has Roles in some.
    fn rights(&mut self, rules: &mut Value) {
        if let Value::Array(rules) = rules {
            let global = rules.len().saturating_sub(rbac::GLOBAL.len());
            rules.insert(global, self.template.item("{{- end }}"));
            rules.insert(0, self.template.item("{{- if not $.Values.namespaces }}"));
        }
    }

    fn deployment(&mut self, object: &mut Value) -> Result<()> {
        *at(object, "/spec/replicas")? = self.template.expression("int $.Values.replicas").into();
        let labels = at(object, "/spec/template/metadata/labels")?;
        *labels = json!({});
        let include = "{{- include \"valkey-cluster-operator.pod-labels\" $ | nindent COLUMN }}";
        self.template.add_lines(labels, include);

        let pod = at(object, POD)?;
        for field in ["affinity", "imagePullSecrets", "nodeSelector", "tolerations"] {
            remove(pod, field);
            self.template.add_field(pod, field);
        }
        let own = format!("(print \"{OPERATOR}\" (include \"valkey-cluster-operator.suffix\" $))");
        *at(pod, "/priorityClassName")? =
            self.template.expression(&format!("$.Values.priorityClassName | default {own}")).into();
        let security = at(pod, "/securityContext")?;
        remove(security, "runAsUser");
        remove(security, "runAsGroup");
        self.template.add_lines(security, USER);

        let container = at(pod, "/containers/0")?;
        *at(container, "/image")? =
            self.template.expression("include \"valkey-cluster-operator.image\" $ | quote").into();
        remove(container, "resources");
        self.template.add_field(container, "resources");
        if let Value::Array(variables) = at(container, "/env")? {
            variables.push(self.template.item(ENVIRONMENT));
        }
        Ok(())
    }
}

/// Returns the value at a path.
fn at<'a>(object: &'a mut Value, path: &str) -> Result<&'a mut Value> {
    object.pointer_mut(path).with_context(|| format!("no {path}"))
}

fn remove(object: &mut Value, field: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.remove(field);
    }
}
