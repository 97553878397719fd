//! Unsupported fields from current or past versions of other `ValkeyCluster` operators.
//!
//! They are declared only so that admission can reject them with an explanation. For clients without
//! strict validation (Helm, most libraries), the API server silently drops unknown fields, and dropping
//! a cluster's users would leave it unauthenticated.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, ValidationRule,
};

/// An unsupported field, which admission refuses.
#[derive(Clone, Copy, Debug)]
pub struct Refused {
    /// Property path from the root to the field's parent object.
    pub within: &'static [&'static str],
    /// Name of the field.
    pub field: &'static str,
    /// Type of the field in other operators.
    pub kind: Kind,
    /// Error message that tells the user what to do instead.
    pub sentence: &'static str,
}

/// The schema type of an unsupported field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A free-form object.
    Object,
    /// A list of free-form objects.
    List,
    /// A string.
    Text,
    /// A string with the given default, which the other operator stores in every object. The default is
    /// accepted but has no effect.
    Default(&'static str),
}

impl Refused {
    /// Returns the path from the root, such as `spec.persistence`.
    pub fn path(&self) -> String {
        [self.within, &[self.field]].concat().join(".")
    }

    /// Returns the other operator's default, which is the only value that admission accepts, if the field has one.
    pub(super) fn accepted_value(&self) -> Option<&'static str> {
        if let Kind::Default(value) = self.kind { Some(value) } else { None }
    }

    /// Returns the validation rule to attach to the field's parent object.
    pub(super) fn rule(&self) -> ValidationRule {
        let or_accepted_value =
            self.accepted_value().map(|value| format!(" || self.{} == '{value}'", self.field));
        ValidationRule {
            rule: format!("!has(self.{}){}", self.field, or_accepted_value.unwrap_or_default()),
            message: Some(self.sentence.to_owned()),
            field_path: Some(format!(".{}", self.field)),
            ..Default::default()
        }
    }

    /// Returns the schema of the field.
    pub(super) fn schema(&self) -> JSONSchemaProps {
        let free_form = || JSONSchemaProps {
            type_: Some("object".to_owned()),
            x_kubernetes_preserve_unknown_fields: Some(true),
            ..Default::default()
        };
        let of_type = |type_: &str| JSONSchemaProps { type_: Some(type_.to_owned()), ..Default::default() };
        let schema = match self.kind {
            Kind::Object => free_form(),
            Kind::List => JSONSchemaProps {
                items: Some(JSONSchemaPropsOrArray::Schema(Box::new(JSONSchemaProps {
                    description: Some("A list entry.".to_owned()),
                    ..free_form()
                }))),
                x_kubernetes_list_type: Some("atomic".to_owned()),
                ..of_type("array")
            },
            Kind::Text | Kind::Default(_) => of_type("string"),
        };
        let text = match self.accepted_value() {
            Some(value) => format!("Accepts only {value}, which has no effect: {}.", self.sentence),
            None => format!("Always rejected: {}.", self.sentence),
        };
        JSONSchemaProps { description: Some(text), ..schema }
    }
}

const SPEC: &[&str] = &["spec"];
const NETWORKING: &[&str] = &["spec", "networking"];

const fn spec_field(field: &'static str, kind: Kind, sentence: &'static str) -> Refused {
    Refused { within: SPEC, field, kind, sentence }
}

/// All unsupported fields.
pub const FIELDS: &[Refused] = &[
    spec_field(
        "persistence",
        Kind::Object,
        "persistence is not supported: this operator keeps data in memory on several workers; remove spec.persistence",
    ),
    spec_field(
        "workloadType",
        Kind::Default("StatefulSet"),
        "workloadType is not supported: this operator manages Pods directly, without StatefulSets or \
         Deployments; remove spec.workloadType",
    ),
    Refused {
        within: &["spec", "acl"],
        field: "systemUsers",
        kind: Kind::Object,
        sentence: "systemUsers are not supported: use the valkey.io/rotate-passwords annotation to rotate \
            their passwords; remove spec.acl.systemUsers",
    },
    spec_field(
        "failover",
        Kind::Object,
        "failover is not supported: the operator spreads primaries automatically (spec.scheduling); remove \
         spec.failover",
    ),
    spec_field(
        "externalAccess",
        Kind::Object,
        "externalAccess is not supported: use spec.networking.external for external clients; remove \
         spec.externalAccess",
    ),
    spec_field(
        "restoreFrom",
        Kind::Object,
        "restoreFrom is not supported: use spec.restore to load a backup or import from a server; remove \
         spec.restoreFrom",
    ),
    spec_field(
        "valkeyConfig",
        Kind::Text,
        "valkeyConfig is not supported: add each line as an entry in spec.config",
    ),
    spec_field(
        "auth",
        Kind::Object,
        "auth is not supported: define users in spec.users, and reference their passwords with \
         passwordSecret",
    ),
    spec_field(
        "password",
        Kind::Text,
        "password is not supported: store it in a Secret and reference that in spec.users[].passwordSecret \
         (clients that send no username authenticate as the default user)",
    ),
    spec_field("tls", Kind::Object, "tls belongs under networking: use spec.networking.tls"),
    spec_field(
        "probes",
        Kind::Object,
        "probes are not supported: the operator sets them, since a failing probe would stop a node during a sync; remove spec.probes",
    ),
    spec_field("affinity", Kind::Object, "affinity belongs under scheduling: use spec.scheduling.affinity"),
    spec_field(
        "nodeSelector",
        Kind::Object,
        "nodeSelector belongs under scheduling: use spec.scheduling.nodeSelector",
    ),
    spec_field(
        "tolerations",
        Kind::List,
        "tolerations belong under scheduling: use spec.scheduling.tolerations",
    ),
    spec_field(
        "topologySpreadConstraints",
        Kind::List,
        "topologySpreadConstraints belong under scheduling: use spec.scheduling.topologySpreadConstraints",
    ),
    spec_field(
        "priorityClassName",
        Kind::Text,
        "priorityClassName belongs under scheduling: use spec.scheduling.priorityClassName",
    ),
    Refused {
        within: NETWORKING,
        field: "preferredEndpointType",
        kind: Kind::Text,
        sentence: "preferredEndpointType belongs under discovery: use \
            spec.networking.discovery.preferredEndpointType",
    },
    Refused {
        within: &["spec", "scheduling", "node", "spread"],
        field: "shards",
        kind: Kind::Object,
        sentence: "shards is called shard in this operator: use spec.scheduling.node.spread.shard",
    },
    Refused {
        within: &["spec", "networking", "tls"],
        field: "serverName",
        kind: Kind::Text,
        sentence: "serverName is not needed: the operator identifies the nodes by their certificates, regardless of the names in them; remove spec.networking.tls.serverName",
    },
    Refused {
        within: &["spec", "resources"],
        field: "claims",
        kind: Kind::List,
        sentence: "claims are not supported: use only spec.resources.limits and requests",
    },
    Refused {
        within: &["spec", "exporter", "resources"],
        field: "claims",
        kind: Kind::List,
        sentence: "claims are not supported: use only spec.exporter.resources.limits and requests",
    },
];
