//! `spec.failoverPolicy`. Pure.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::failover_settings::FailoverSettings;

/// The rule that the safe mode has time to fence a primary, and what to write instead. The number is
/// [`SAFE_NODE_TIMEOUT_MS`](crate::model::fence::SAFE_NODE_TIMEOUT_MS).
pub(super) const SAFE_NODE_TIMEOUT: (&str, &str) = (
    "!has(self.failoverPolicy) || !has(self.failoverPolicy.mode) || self.failoverPolicy.mode != 'Safe' || !has(self.config) \
     || !('cluster-node-timeout' in self.config) \
     || !string(self.config['cluster-node-timeout']).matches('^0*[0-4]?[0-9]{1,3}$')",
    "failoverPolicy.mode Safe needs a cluster-node-timeout of 5000 or more, or Valkey could elect a replica before its \
     primary is fenced; raise it in config, or leave it out",
);

/// What the loss of a worker may cost.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FailoverSpec {
    /// When a replica takes over from a primary whose worker is lost or cut off. With `Fast`, the
    /// default, it does after about a second. A primary that is only cut off then accepts writes for
    /// up to 3 s more, which are lost.
    ///
    /// With `Safe` it waits until that primary refuses writes, which takes 5 to 8 s with the default
    /// node timeout. Two nodes then never accept writes for one slot, and a shorter cut loses
    /// nothing. It needs a `cluster-node-timeout` of 5000 or more. A crashed primary is replaced at
    /// once in both modes.
    #[serde(default)]
    pub mode: FailoverMode,

    /// The seconds after which a shard starts again WITHOUT its keys if none of its copies can be
    /// reached, from 1 to 86400. The node timeout is the least that counts. With
    /// `spec.backup.onShardLoss: Refill`, the shard is loaded from the newest backup.
    ///
    /// Use this for caches. Without this field the operator waits until a copy returns, or until you
    /// declare its worker dead. If no primary at all responds, it also waits until Kubernetes
    /// reports the worker as NotReady.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86400))]
    pub give_up_shard_after_seconds: Option<i32>,
}

/// When a replica takes over from a primary that may still run.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailoverMode {
    /// As soon as the worker of the primary is lost.
    #[default]
    Fast,
    /// Only after the primary has stopped accepting writes.
    Safe,
}

/// Returns the settings that the field asks for.
///
/// # Errors
/// A sentence for the user, if the time is out of range.
pub(super) fn desired_failover(given: FailoverSpec) -> Result<FailoverSettings, String> {
    if let Some(seconds) = given.give_up_shard_after_seconds.filter(|s| !(1..=86_400).contains(s)) {
        return Err(format!(
            "spec.failoverPolicy.giveUpShardAfterSeconds is {seconds}: set it to a number from 1 to 86400, or leave it out"
        ));
    }
    Ok(FailoverSettings {
        is_safe: given.mode == FailoverMode::Safe,
        give_up_after_ms: given.give_up_shard_after_seconds.map(|seconds| i64::from(seconds) * 1000),
    })
}
