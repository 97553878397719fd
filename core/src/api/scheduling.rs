//! Types for `spec.scheduling`: eligible workers, and how Pods are spread across workers and zones.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Toleration, TopologySpreadConstraint};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::pod_template::parse_pod_fragment;
use super::schema;
pub use crate::model::SpreadMode;
use crate::model::{self, Scheduling, Zone};

/// Pod scheduling constraints and spread rules.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SchedulingSpec {
    /// Labels a worker node must have to receive new Pods. Running Pods stay on a worker that loses
    /// the labels. Changing the field triggers a rolling update.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "super::spec::null_is_empty"
    )]
    #[schemars(schema_with = "node_selector_schema")]
    pub node_selector: BTreeMap<String, String>,

    /// Pod tolerations. Members still leave workers that are cordoned or tainted for removal by an
    /// autoscaler. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "tolerations_schema")]
    pub tolerations: Vec<Toleration>,

    /// Merged with the operator's terms. To separate a shard's copies, use `node.spread.shard`:
    /// required anti-affinity can leave no worker for a replacement Pod. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "affinity_schema")]
    pub affinity: Option<serde_json::Value>,

    /// Pod spread constraints. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "spread_constraints_schema")]
    pub topology_spread_constraints: Vec<serde_json::Value>,

    /// The Pods' PriorityClass. Triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// Placement across workers. Applied live: after a change or when a worker joins, at most one
    /// misplaced Pod is moved per minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeSpec>,

    /// Placement across zones (`topology.kubernetes.io/zone`). Applied live, like `node`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<ZoneSpec>,
}

/// How the cluster is spread over workers.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NodeSpec {
    /// What to spread across workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<SpreadSpec>,
}

/// How the cluster is spread over zones.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ZoneSpec {
    /// What to spread across zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<SpreadSpec>,

    /// Pins each copy of a shard to a zone. `spread.shard` and `spread.pods` must be unset or
    /// `Disabled`, and `nodeSelector` must not select a zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinning: Option<PinningSpec>,
}

/// Zones to which the copies are assigned.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PinningSpec {
    /// Unique zone names, assigned round-robin to a shard's Pods. Each shard starts one zone later.
    /// A Pod stays Pending if its zone is full.
    #[schemars(schema_with = "zones_schema")]
    pub zones: Vec<String>,
}

/// What is spread, and how strictly.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SpreadSpec {
    /// Keeps a shard's copies apart. If `Required`, they never share a worker and zone counts
    /// differ by at most 1, even if a Pod stays Pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<SpreadRule>,

    /// Uses planned failovers until primary counts differ by at most 1 among workers or zones with
    /// Pods. If `Required` but impossible, the cluster serves but is not Ready (`PrimariesUneven`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primaries: Option<SpreadRule>,

    /// Spreads all Pods evenly. If `Required`, new Pods only start on a worker or zone with the
    /// fewest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<SpreadRule>,
}

/// A spread rule.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SpreadRule {
    /// How strict the rule is. The CRD takes its description from the enum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<SpreadMode>,
}

/// Returns the scheduling constraints for the planner and the Pods.
///
/// # Errors
/// Returns a user-facing message if the affinity or a spread constraint cannot be parsed. The CRD
/// schema does not validate them.
pub(super) fn desired_scheduling(input: SchedulingSpec) -> Result<Scheduling, String> {
    let zone = input.zone.unwrap_or_default();
    let parse_constraint = |value: &serde_json::Value| {
        let field_path = "spec.scheduling.topologySpreadConstraints";
        parse_pod_fragment::<TopologySpreadConstraint>(field_path, Some(value)).map(Option::unwrap_or_default)
    };
    Ok(Scheduling {
        node_selector: input.node_selector,
        tolerations: input.tolerations,
        affinity: parse_pod_fragment("spec.scheduling.affinity", input.affinity.as_ref())?,
        topology_spread_constraints: input
            .topology_spread_constraints
            .iter()
            .map(parse_constraint)
            .collect::<Result<_, _>>()?,
        priority_class_name: input.priority_class_name,
        node: desired_spread(input.node.and_then(|n| n.spread)),
        zone: desired_spread(zone.spread),
        pinned: zone.pinning.map_or_default(|p| p.zones.iter().map(Zone::new).collect()),
    })
}

fn desired_spread(input: Option<SpreadSpec>) -> model::Spread {
    let input = input.unwrap_or_default();
    let mode = |rule: Option<SpreadRule>| rule.and_then(|r| r.mode).unwrap_or_default();
    model::Spread { shard: mode(input.shard), primaries: mode(input.primaries), pods: mode(input.pods) }
}

fn zones_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "minItems": 1,
        "maxItems": 32,
        "x-kubernetes-list-type": "atomic",
        "items": {"type": "string", "maxLength": 63, "pattern": "^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"}
    })
}

fn node_selector_schema(_: &mut SchemaGenerator) -> Schema {
    schema::metadata_map(&json_schema!({"type": "string", "maxLength": 63, "description": "Label value."}))
}

fn tolerations_schema(_: &mut SchemaGenerator) -> Schema {
    let toleration = json_schema!({
        "type": "object",
        "description": "A toleration, as in a Pod.",
        "properties": {
            "key": {"type": "string", "description": "Taint key. An empty key with operator Exists matches \
                all taints."},
            "operator": {"type": "string", "enum": ["Exists", "Equal"], "description": "Equal (default) compares the value, Exists does not."},
            "value": {"type": "string", "description": "Taint value."},
            "effect": {"type": "string", "enum": ["NoSchedule", "PreferNoSchedule", "NoExecute"], "description": "Taint effect. Omit to match all effects."},
            "tolerationSeconds": {"type": "integer", "format": "int64", "description": "How long to tolerate \
                a NoExecute taint. Unset means forever."}
        }
    });
    schema::atomic_list(32, &toleration)
}

fn affinity_schema(_: &mut SchemaGenerator) -> Schema {
    schema::open_field()
}

fn spread_constraints_schema(_: &mut SchemaGenerator) -> Schema {
    schema::atomic_list(8, &schema::open_object("A constraint, as in a Pod."))
}
