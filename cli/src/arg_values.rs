//! Parses the values of command-line arguments.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;

use jiff::SignedDuration;
use valkey_cluster_core::api::{Severity, StatusReason};

/// The cluster states and condition types that `--until` accepts. It also accepts any reason of `Notice` severity.
const CONDITIONS: [&str; 14] = [
    "Ready",
    "Initializing",
    "Reconciling",
    "Degraded",
    "Failed",
    "Progressing",
    "ClusterFormed",
    "SlotsAssigned",
    "UsersReady",
    "BackupReady",
    "ContinuousBackupReady",
    "Paused",
    "ReconciliationPaused",
    "Stalled",
];

/// Parses a cluster name with an optional kubectl-style kind prefix, such as `vkc/demo`.
pub(crate) fn parse_cluster_name(text: &str) -> Result<String, String> {
    let Some((kind, name)) = text.split_once('/') else { return Ok(text.to_owned()) };
    let kind = kind.to_ascii_lowercase();
    let is_cluster_kind =
        ["vkc", "valkeycluster", "valkeyclusters"].contains(&kind.trim_end_matches(".valkey.io"));
    is_cluster_kind
        .then(|| name.to_owned())
        .ok_or_else(|| "expected NAME or vkc/NAME; use -n for the namespace".to_owned())
}

/// Parses a cluster state or condition type.
pub(crate) fn parse_condition(text: &str) -> Result<String, String> {
    let notices = StatusReason::ALL.iter().filter(|reason| reason.severity() == Severity::Notice);
    let known: Vec<&str> = CONDITIONS.into_iter().chain(notices.map(StatusReason::as_str)).collect();
    let matched = known.iter().find(|name| name.eq_ignore_ascii_case(text));
    matched.map(|name| (*name).to_owned()).ok_or_else(|| format!("expected one of {}", known.join(", ")))
}

/// Parses a node ID and lowercases it to match Valkey's format.
pub(crate) fn parse_node_id(text: &str) -> Result<String, String> {
    let is_id = text.len() == 40 && text.chars().all(|c| c.is_ascii_hexdigit());
    is_id
        .then(|| text.to_ascii_lowercase())
        .ok_or_else(|| "expected 40 hexadecimal digits, as shown in the status".to_owned())
}

/// Parses a duration as kubectl does, such as `500ms`, `1m30s` or `90`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let with_units = || Duration::try_from(text.parse::<SignedDuration>().ok()?).ok();
    let duration = text.parse().map(Duration::from_secs).ok().or_else(with_units);
    duration
        .filter(|_| !text.contains(' '))
        .ok_or_else(|| "expected a duration such as 60s, 5m or 1h".to_owned())
}

/// Parses an RFC 3339 time. The time zone is required, because a wrong guess could discard hours of
/// writes.
pub(crate) fn parse_time(text: &str) -> Result<Timestamp, String> {
    text.parse().map_err(|_| "expected a date, time and time zone, such as 2027-01-31T13:04:59Z".to_owned())
}
