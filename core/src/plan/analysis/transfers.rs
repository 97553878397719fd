//! Compares a transfer Pod with the status and the spec.

use crate::model::Fingerprint;
use crate::model::transfer::{LastRun, TransferPod};

/// Whether this Pod's result is recorded in the status.
pub(crate) fn is_result_recorded(pod: &TransferPod, run: Option<&LastRun>) -> bool {
    run.is_some_and(|run| run.pod == pod.uid.as_str())
}

/// Whether the Pod was started with different settings.
pub(crate) fn has_different_settings(pod: &TransferPod, settings: &Fingerprint) -> bool {
    pod.task.as_ref().is_none_or(|task| task.order.settings != *settings)
}
