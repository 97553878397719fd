//! Schema, validation rules and conversion for `spec.networking.external`, which exposes a cluster
//! outside Kubernetes.

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::schema;
use crate::model::addresses::external::{External, ExternalMode};
use crate::model::tls_mode::CLIENT_PORT;

/// Maximum domain length. A DNS name is limited to 253 characters, including a Pod name of up to 63 and
/// a dot.
const MAX_DOMAIN_LENGTH: usize = 189;

/// How clients outside Kubernetes reach the nodes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ExternalSpec {
    /// `SNI` uses your TLS passthrough gateway and requires `tls`. `NodePort` (Valkey 9.0 or newer)
    /// gives each node a port, and `LoadBalancer` its own load balancer.
    pub mode: ExternalModeSpec,

    /// Lower-case DNS domain, without a trailing dot. Nodes announce
    /// `valkey-NAME-SHARD-INDEX.DOMAIN`; you provide the DNS records. A TLS certificate must also
    /// cover `*.DOMAIN`.
    #[schemars(length(max = MAX_DOMAIN_LENGTH))]
    pub domain: String,

    /// Gateway port, for `SNI` only. Defaults to 6379; other ports require Valkey 9.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<i32>,

    /// Service annotations, for `NodePort` and `LoadBalancer` only.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub service_annotations: BTreeMap<String, String>,

    /// CIDRs allowed to connect, for `LoadBalancer` only. Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "source_ranges_schema")]
    pub load_balancer_source_ranges: Vec<String>,

    /// Implementation to use, for `LoadBalancer` only. To change it, remove `external`, wait for
    /// Ready and add it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,
}

/// How external traffic reaches a node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExternalModeSpec {
    /// One gateway that routes by TLS server name.
    #[serde(rename = "SNI")]
    Sni,
    /// One node port per Valkey node.
    NodePort,
    /// One load balancer per Valkey node.
    LoadBalancer,
}

/// A Service for each node. It has no fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PerNodeServicesSpec {}

fn annotations_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": {"type": "string", "maxLength": 4096, "description": "Annotation value."}
    })
}

fn source_ranges_schema(_: &mut SchemaGenerator) -> Schema {
    let cidr = json_schema!({"type": "string", "maxLength": 49, "pattern": "^[0-9a-fA-F:.]+/[0-9]{1,3}$"});
    schema::atomic_list(64, &cidr)
}

/// CEL rule and message for `spec.networking`: external access requires hostname discovery.
pub(super) const REQUIRES_HOSTNAMES: (&str, &str) = (
    "!has(self.external) || (has(self.discovery) && has(self.discovery.preferredEndpointType) && self.discovery.preferredEndpointType == 'Hostname')",
    "networking.external requires discovery.preferredEndpointType: Hostname, because external clients cannot \
     reach Pod IPs",
);
/// CEL rule and message for `spec.networking`: SNI routing requires TLS.
pub(super) const SNI_NEEDS_TLS: (&str, &str) = (
    "!has(self.external) || self.external.mode != 'SNI' || has(self.tls)",
    "networking.external: mode SNI requires networking.tls, because the gateway routes by TLS server name; \
     enable TLS or choose another mode",
);
/// CEL rule and message for `spec.networking`: TLS cannot be toggled while external access is enabled.
#[cfg(feature = "crd")]
pub(super) const TLS_IMMUTABLE: (&str, &str) = (
    "!has(self.external) || !has(oldSelf.external) || has(self.tls) == has(oldSelf.tls)",
    "networking.tls cannot be added or removed while networking.external is set; remove external in the same \
     update, and add it back afterwards",
);
/// CEL rule and message for `spec.networking.external`: `port` requires SNI mode.
pub(super) const PORT_REQUIRES_SNI: (&str, &str) = (
    "!has(self.port) || self.mode == 'SNI'",
    "networking.external: port applies only to mode SNI, because Kubernetes assigns node ports and load \
     balancers listen on 6379; remove it",
);
/// CEL rule and message for `spec.networking.external`: SNI mode has no Services to annotate.
pub(super) const ANNOTATIONS_EXCLUDE_SNI: (&str, &str) = (
    "!has(self.serviceAnnotations) || self.serviceAnnotations.size() == 0 || self.mode != 'SNI'",
    "networking.external: serviceAnnotations apply only to modes NodePort and LoadBalancer; annotate your \
     gateway's Service instead",
);
/// CEL rule and message for `spec.networking.external`: source ranges require `LoadBalancer` mode.
pub(super) const RANGES_REQUIRE_LOAD_BALANCER: (&str, &str) = (
    "!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size() == 0 || self.mode == 'LoadBalancer'",
    "networking.external: loadBalancerSourceRanges apply only to mode LoadBalancer and would not restrict \
     access in this mode; remove them",
);
/// CEL rule and message for `spec.networking.external`: `loadBalancerClass` requires `LoadBalancer` mode.
pub(super) const CLASS_REQUIRES_LOAD_BALANCER: (&str, &str) = (
    "!has(self.loadBalancerClass) || self.mode == 'LoadBalancer'",
    "networking.external: loadBalancerClass applies only to mode LoadBalancer; remove it",
);
/// CEL rule and message for `spec.networking.external`: a Service's `loadBalancerClass` is immutable.
#[cfg(feature = "crd")]
pub(super) const CLASS_IMMUTABLE: (&str, &str) = (
    "self.mode != 'LoadBalancer' || oldSelf.mode != 'LoadBalancer' || (has(self.loadBalancerClass) ? has(oldSelf.loadBalancerClass) && self.loadBalancerClass == oldSelf.loadBalancerClass : !has(oldSelf.loadBalancerClass))",
    "networking.external: Kubernetes cannot change the loadBalancerClass of a load balancer; remove external, wait until the cluster is Ready, and add it again",
);
/// Error for an invalid domain.
pub(super) const INVALID_DOMAIN: &str = "networking.external.domain must be a lowercase DNS domain (not an IP \
    address) without * or a trailing dot, such as valkey.example.com";

/// CEL rule and message for `spec`: an exposed cluster without TLS must require passwords. With TLS,
/// the operator does the check, because `clientAuth` is either a string or an object, which CEL cannot
/// read.
#[cfg(feature = "crd")]
pub(super) const REQUIRES_AUTH: (&str, &str) = (
    "!has(self.networking) || !has(self.networking.external) || has(self.networking.tls) || (\
     (has(self.acl) || (has(self.users) && self.users.exists(u, u.name == 'default'))) \
     && (!has(self.users) || self.users.all(u, !has(u.nopass) || !u.nopass || (has(u.enabled) && !u.enabled) || (has(u.resetpass) && u.resetpass))) \
     && (!has(self.acl) || !has(self.acl.users) || self.acl.users.all(u, !has(u.password) || !has(u.password.type) || u.password.type != 'Any' || (has(u.state) && u.state == 'Disabled'))))",
    OPEN,
);

/// Error for a cluster that would be exposed without authentication.
pub const OPEN: &str = "networking.external: the cluster would be exposed without authentication; in \
    spec.users, give the default user a password or enabled: false and remove nopass from all users, or set \
    networking.tls.clientAuth to Required";

/// Converts `spec.networking.external`. `has_tls` and `uses_hostnames` say whether the spec enables TLS and
/// hostname discovery.
///
/// # Errors
/// Returns a user-facing message for invalid values that were not caught at admission.
pub(super) fn desired_external(
    spec: &ExternalSpec,
    has_tls: bool,
    uses_hostnames: bool,
) -> Result<External, String> {
    let port = spec.port.map_or(Some(CLIENT_PORT), |port| u16::try_from(port).ok().filter(|port| *port > 0));
    let mode = match spec.mode {
        ExternalModeSpec::Sni => ExternalMode::Sni(port.ok_or(
            "spec.networking.external.port is not a valid port: set it to a number from 1 to \
                65535",
        )?),
        ExternalModeSpec::NodePort => ExternalMode::NodePort,
        ExternalModeSpec::LoadBalancer => ExternalMode::LoadBalancer,
    };
    let is_sni = spec.mode == ExternalModeSpec::Sni;
    let violations = [
        (!uses_hostnames, REQUIRES_HOSTNAMES.1),
        (is_sni && !has_tls, SNI_NEEDS_TLS.1),
        (!is_domain(&spec.domain), INVALID_DOMAIN),
        (!is_sni && spec.port.is_some(), PORT_REQUIRES_SNI.1),
        (is_sni && !spec.service_annotations.is_empty(), ANNOTATIONS_EXCLUDE_SNI.1),
        (
            mode != ExternalMode::LoadBalancer && !spec.load_balancer_source_ranges.is_empty(),
            RANGES_REQUIRE_LOAD_BALANCER.1,
        ),
        (
            mode != ExternalMode::LoadBalancer && spec.load_balancer_class.is_some(),
            CLASS_REQUIRES_LOAD_BALANCER.1,
        ),
    ];
    if let Some((_, message)) = violations.into_iter().find(|(is_violated, _)| *is_violated) {
        return Err(format!("spec.{message}"));
    }
    Ok(External {
        mode,
        domain: spec.domain.clone(),
        service_annotations: spec.service_annotations.clone(),
        source_ranges: spec.load_balancer_source_ranges.clone(),
        load_balancer_class: spec.load_balancer_class.clone(),
    })
}

fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
    };
    text.len() <= MAX_DOMAIN_LENGTH && text.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn conversion_mirrors_admission_rules() {
        let convert = |overrides: Value, has_tls, uses_hostnames| {
            let mut spec = json!({"mode": "SNI", "domain": "valkey.example.com"});
            spec.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
            desired_external(&serde_json::from_value(spec).unwrap(), has_tls, uses_hostnames)
        };
        assert_eq!(convert(json!({}), true, true).unwrap().mode, ExternalMode::Sni(6379));
        assert_eq!(convert(json!({"port": 443}), true, true).unwrap().mode, ExternalMode::Sni(443));
        assert!(convert(json!({}), false, true).unwrap_err().contains("mode SNI requires networking.tls"));
        assert!(convert(json!({}), true, false).unwrap_err().contains("preferredEndpointType: Hostname"));
        for (overrides, message) in [
            (json!({"domain": "*.example.com"}), "without *"),
            (json!({"domain": "example.com."}), "or a trailing dot"),
            (json!({"port": 70000}), "from 1 to 65535"),
            (json!({"mode": "NodePort", "port": 443}), "port applies only to mode SNI"),
            (json!({"serviceAnnotations": {"a": "b"}}), "serviceAnnotations apply only"),
            (json!({"loadBalancerSourceRanges": ["10.0.0.0/8"]}), "would not restrict access"),
            (json!({"loadBalancerClass": "example.com/a"}), "loadBalancerClass applies only"),
        ] {
            let error = convert(overrides, true, true).unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }
}
