//! Status types for the verification of backups.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;
use super::transfer_run::TransferRun;

/// What verifications have found in the current storage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct VerificationStatus {
    /// When the next automatic verification is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub next_at: Option<Time>,

    /// When the newest backup of the time last passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub passed_at: Option<Time>,

    /// The backup that retention spares: the last one that passed or, if that is damaged, the one before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,

    /// The last backup that was found damaged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damaged: Option<String>,

    /// When that was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub damaged_at: Option<Time>,
}

impl VerificationStatus {
    /// Whether nothing is recorded.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A finished backup verification.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct LastVerification {
    /// Value of the `valkey.io/verify-backup` annotation when it started.
    pub request: String,

    /// Backup name.
    pub backup: String,

    /// `Failed` means the backup could not be checked.
    pub result: VerificationResult,

    /// Human-readable result.
    pub message: String,

    /// The Pod's outcome. Damage counts as a failure.
    pub run: TransferRun,
}

/// Result of a verification.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum VerificationResult {
    /// All files are unchanged.
    Intact,
    /// A file is missing or was changed.
    Damaged,
    /// The backup could not be checked.
    Failed,
}
