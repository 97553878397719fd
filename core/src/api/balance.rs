//! `spec.balance` and `status.balance`: load-based shard balancing.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;
use crate::model::balance::{BalanceSettings, LayoutPurpose, Measure};

/// Load-based shard balancing.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BalanceSpec {
    /// Load metric: the primary's main-thread time, client traffic or data size. Slots only move
    /// where they fit. `CPU` and `Traffic` enable `cluster-slot-stats-enabled` (up to 10% overhead)
    /// and require Valkey 8.0.3, 8.1.1 or newer; `CPU` with `io-threads` requires 9.1.
    pub by: MeasureSpec,

    /// `Automatic` (default) moves slots off overloaded shards. `Report` only proposes the moves.
    #[serde(default)]
    pub mode: BalanceMode,

    /// How far a shard's load may exceed the mean (default 25).
    #[serde(default = "default_tolerance")]
    #[schemars(range(min = 15, max = 100))]
    pub tolerance_percent: i32,

    /// How long a shard must exceed the tolerance (default 300). Load is sampled five times per
    /// window, with a cooldown of twelve windows after slots move.
    #[serde(default = "default_window")]
    #[schemars(range(min = 10, max = 86400))]
    pub window_seconds: i32,
}

fn default_tolerance() -> i32 {
    25
}

fn default_window() -> i32 {
    300
}

/// The metric for shard load.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MeasureSpec {
    /// Main-thread CPU time.
    #[serde(rename = "CPU")]
    Cpu,
    /// Client traffic in bytes.
    Traffic,
    /// Data size.
    Memory,
}

/// Whether the operator moves slots.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BalanceMode {
    /// Moves slots.
    #[default]
    Automatic,
    /// Only proposes moves.
    Report,
}

/// Target slot layout.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct BalanceStatus {
    /// Target slots per shard, starting with shard 0. Recorded before any slot moves.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub layout: Vec<String>,

    /// Why the layout was planned.
    pub planned_for: LayoutPurpose,

    /// When it was planned.
    #[schemars(with = "embedded::Time")]
    pub planned_at: Time,

    /// When its last slot finished moving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub reached_at: Option<Time>,
}

/// Converts `spec.balance`, clamping numbers to the ranges that the schema allows.
pub(super) fn desired_balance(spec: BalanceSpec) -> BalanceSettings {
    BalanceSettings {
        by: match spec.by {
            MeasureSpec::Cpu => Measure::Cpu,
            MeasureSpec::Traffic => Measure::Traffic,
            MeasureSpec::Memory => Measure::Memory,
        },
        is_automatic: spec.mode == BalanceMode::Automatic,
        tolerance_percent: u16::try_from(spec.tolerance_percent.clamp(15, 100)).unwrap_or(100),
        window_ms: i64::from(spec.window_seconds.clamp(10, 86_400)) * 1000,
    }
}
