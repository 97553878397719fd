//! Validation rules for CPU and memory requests and limits.

use super::rule::{MIN_MEMORY, Placed, quantity_expressions, request_within_limit, rule_at};

const RESOURCES: &[&str] = &["spec", "resources"];
/// Resource quantity maps, as (rule ID, path).
const QUANTITY_MAPS: &[(&str, &[&str])] = &[
    ("quantities-limits", &["spec", "resources", "limits"]),
    ("quantities-requests", &["spec", "resources", "requests"]),
    ("quantities-exporter-limits", &["spec", "exporter", "resources", "limits"]),
    ("quantities-exporter-requests", &["spec", "exporter", "resources", "requests"]),
    ("quantities-backup-limits", &["spec", "backup", "resources", "limits"]),
    ("quantities-backup-requests", &["spec", "backup", "resources", "requests"]),
    ("quantities-restore-limits", &["spec", "restore", "resources", "limits"]),
    ("quantities-restore-requests", &["spec", "restore", "resources", "requests"]),
];

/// Returns each rule with the schema path that it is placed at.
pub(super) fn all() -> Vec<Placed> {
    let mut rules: Vec<Placed> = QUANTITY_MAPS.iter().map(|(id, path)| quantities_rule(id, path)).collect();
    rules.extend([min_memory(), memory_within_limit(), cpu_within_limit(), exporter_resources()]);
    rules
}

/// Returns the rule that every value in a `limits` or `requests` map is a valid quantity. It avoids `string()`
/// to stay within the per-rule CEL cost limit: before Kubernetes 1.34, the cost estimate ignores `maxLength`
/// and assumes that each of the 16 values can be as long as an entire API request.
fn quantities_rule(id: &str, path: &'static [&'static str]) -> Placed {
    rule_at(
        id,
        path,
        "self.all(r, type(self[r]) == int || isQuantity(self[r]))",
        "resources: values must be quantities such as 500m, 2, 512Mi or 1Gi",
    )
}

fn min_memory() -> Placed {
    let (is_set, limit) = quantity_expressions("limits", "memory");
    rule_at(
        "least-memory",
        RESOURCES,
        &format!("!({is_set}) || {limit}.compareTo(quantity('{MIN_MEMORY}')) >= 0"),
        &format!(
            "resources: limits.memory must be at least {MIN_MEMORY}, or nodes are OOMKilled during startup \
             or a full sync; raise it (the suffix is Mi or Gi, not m)"
        ),
    )
}

fn cpu_within_limit() -> Placed {
    rule_at(
        "cpu-within-limit",
        RESOURCES,
        &request_within_limit("cpu"),
        "resources: requests.cpu must not exceed limits.cpu; lower the request or raise the limit",
    )
}

/// Validates the exporter's resources. The 1Mi minimum only catches a wrong suffix, because the real
/// minimum depends on the image.
fn exporter_resources() -> Placed {
    let (is_limited, limit) = quantity_expressions("limits", "memory");
    let within_limits = ["memory", "cpu"].map(request_within_limit).join(" && ");
    rule_at(
        "exporter-resources",
        &["spec", "exporter", "resources"],
        &format!("(!({is_limited}) || {limit}.compareTo(quantity('1Mi')) >= 0) && {within_limits}"),
        "exporter.resources: limits.memory must use the suffix Mi or Gi, not m, and a request must not \
         exceed its limit",
    )
}

fn memory_within_limit() -> Placed {
    rule_at(
        "requests-within-limits",
        RESOURCES,
        &request_within_limit("memory"),
        "resources: requests.memory must not exceed limits.memory; lower the request or raise the limit",
    )
}
