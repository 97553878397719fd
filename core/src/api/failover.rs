//! Schema, validation rules and conversion for `spec.failoverPolicy`.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::failover_settings::{self, FailoverSettings};
use crate::model::fence::SAFE_NODE_TIMEOUT_MS;
use crate::model::valkey_config::NODE_TIMEOUT;

/// CEL rule and message: `Safe` mode needs a node timeout long enough for an isolated primary to stop accepting
/// writes before a replica is elected. The minimum is
/// [`SAFE_NODE_TIMEOUT_MS`](crate::model::fence::SAFE_NODE_TIMEOUT_MS).
pub(super) const SAFE_NODE_TIMEOUT: (&str, &str) = (
    "!has(self.failoverPolicy) || !has(self.failoverPolicy.mode) || self.failoverPolicy.mode != 'Safe' || !has(self.config) \
     || !('cluster-node-timeout' in self.config) \
     || !string(self.config['cluster-node-timeout']).matches('^0*[0-4]?[0-9]{1,3}$')",
    "failoverPolicy.mode Safe requires a cluster-node-timeout of at least 5000, or Valkey could elect a \
     replica before its primary is fenced; raise it in config, or omit it",
);

/// CEL rule and message: fencing cannot be disabled in `Safe` mode.
pub(super) const SAFE_FENCING: (&str, &str) = (
    "!has(self.failoverPolicy) || !has(self.failoverPolicy.mode) || self.failoverPolicy.mode != 'Safe' \
     || !has(self.failoverPolicy.fencing) || self.failoverPolicy.fencing",
    "failoverPolicy.mode Safe depends on fencing; remove failoverPolicy.fencing, or use Fast",
);

/// Failover policy for a lost worker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FailoverSpec {
    /// When an unreachable primary is replaced. `Fast` takes about a second, but a
    /// partitioned primary accepts writes for up to 3 s more, which are lost. `Safe` prevents split
    /// brain by waiting until it has exited or rejects writes (5 to 9 s by default). It requires a
    /// `cluster-node-timeout` of at least 5000, and writes may stall briefly when a replica fails.
    /// The default is `Safe` for a cluster that is created with a continuous backup, else `Fast`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<FailoverMode>,

    /// For caches with `Fast`: if false, a primary never rejects writes because it lost the operator
    /// and its replicas. In return, an unreachable primary is only replaced by an election after
    /// the node timeout, or once it is proven dead. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fencing: Option<bool>,

    /// For caches: time (at least `status.minorityTimeoutMs`) after which a shard with no reachable copy
    /// restarts WITHOUT its keys, or is refilled according to `spec.backup.onShardLoss`. If no
    /// primary responds, the worker must also be NotReady. If unset, the operator waits until a
    /// copy returns or you declare its worker dead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86400))]
    pub give_up_shard_after_seconds: Option<i32>,
}

/// When a replica takes over from a primary that may still run.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailoverMode {
    /// As soon as the primary's worker is lost.
    #[default]
    Fast,
    /// Only after the primary has stopped accepting writes.
    Safe,
}

/// Whether the spec's fencing and node timeout are compatible with `Safe`.
pub(super) fn allows_safe(spec: FailoverSpec, config: &BTreeMap<String, String>) -> bool {
    let timeout_ms = config.get(NODE_TIMEOUT).and_then(|text| text.parse::<u32>().ok());
    spec.fencing != Some(false) && timeout_ms.is_none_or(|ms| ms >= SAFE_NODE_TIMEOUT_MS)
}

/// Converts `spec.failoverPolicy`. If it has no mode and `prefers_safe` is set, `Safe` is used where the spec allows it.
///
/// # Errors
/// Returns a user-facing message if `giveUpShardAfterSeconds` is out of range, or fencing is disabled
/// in `Safe` mode.
pub(super) fn desired_failover(
    spec: FailoverSpec,
    config: &BTreeMap<String, String>,
    prefers_safe: bool,
) -> Result<FailoverSettings, String> {
    if let Some(seconds) = spec.give_up_shard_after_seconds.filter(|s| !(1..=86_400).contains(s)) {
        return Err(format!(
            "spec.failoverPolicy.giveUpShardAfterSeconds is {seconds}: set it to a number from 1 to 86400, \
             or omit it"
        ));
    }
    let default_mode =
        if prefers_safe && allows_safe(spec, config) { FailoverMode::Safe } else { FailoverMode::Fast };
    let mode = match (spec.mode.unwrap_or(default_mode), spec.fencing) {
        (FailoverMode::Safe, Some(false)) => return Err(format!("spec.{}", SAFE_FENCING.1)),
        (FailoverMode::Safe, _) => failover_settings::FailoverMode::Safe,
        (FailoverMode::Fast, Some(false)) => failover_settings::FailoverMode::Unfenced,
        (FailoverMode::Fast, _) => failover_settings::FailoverMode::Fast,
    };
    Ok(FailoverSettings {
        mode,
        give_up_after_ms: spec.give_up_shard_after_seconds.map(|seconds| i64::from(seconds) * 1000),
    })
}
