//! Derives from a Pod's status when its server exited, how long it ran and why it ended.
//! Performs no I/O.
//!
//! Kubernetes does not always report this. A container that failed to start (`StartError`) has a start
//! time in 1970. There are no timestamps at all if the container's state was lost, or its Pod was
//! evicted or rejected by the kubelet.

use k8s_openapi::api::core::v1::{ContainerStateTerminated, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::model::crash::{SIGKILL, describe_signal, signal_of};
use crate::model::{Moment, Phase};
use crate::valkey::protocol::crash_report::without_user_data;

/// Returns the phase of a Pod whose server has exited.
pub(super) fn phase_after_exit(status: &PodStatus, termination: Option<&ContainerStateTerminated>) -> Phase {
    let optional_moment = |t: Option<&Time>| t.map(to_moment);
    let finished_at = optional_moment(termination.and_then(|e| e.finished_at.as_ref()))
        .unwrap_or_else(|| latest_timestamp(status));
    let started_at = match optional_moment(termination.and_then(|e| e.started_at.as_ref())) {
        // The container never started.
        Some(Moment(..=0)) => finished_at,
        Some(started_at) => started_at,
        None => optional_moment(status.start_time.as_ref()).unwrap_or(finished_at),
    };
    Phase::Finished { at: finished_at, ran_ms: finished_at.since(started_at).max(0) }
}

/// Whether the server was ended by SIGKILL (for example an OOM kill), or the kubelet evicted its Pod.
pub(super) fn was_killed(status: &PodStatus, termination: Option<&ContainerStateTerminated>) -> bool {
    let by_signal = |e: &ContainerStateTerminated| {
        signal_of(e.exit_code) == Some(SIGKILL) || e.reason.as_deref() == Some("OOMKilled")
    };
    termination.is_some_and(by_signal) || status.reason.as_deref() == Some("Evicted")
}

/// Returns the signal that ended the server. Otherwise returns its configuration error or last log line, from the
/// termination message. After a signal, that line could be an argument from an unfinished crash report.
pub(super) fn describe_exit(termination: &ContainerStateTerminated) -> Option<String> {
    if let Some(signal) = signal_of(termination.exit_code) {
        return Some(describe_signal(signal));
    }
    let log = without_user_data(termination.message.as_deref()?);
    let text = match log.find("FATAL CONFIG FILE ERROR") {
        Some(start) => log.get(start..)?,
        None => log.trim_end().lines().next_back()?,
    };
    Some(text.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(300).collect())
}

/// Returns the latest timestamp in the status.
fn latest_timestamp(status: &PodStatus) -> Moment {
    let changes = status.conditions.iter().flatten().filter_map(|c| c.last_transition_time.as_ref());
    changes.chain(&status.start_time).map(to_moment).max().unwrap_or_default()
}

fn to_moment(t: &Time) -> Moment {
    Moment(t.0.as_millisecond())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the server's exit time in seconds after 03:04:00, its run time in seconds, and whether
    /// it was killed.
    #[allow(clippy::needless_pass_by_value)] // `json!` returns values
    fn read(termination: serde_json::Value, status: serde_json::Value) -> (i64, i64, bool) {
        let status: PodStatus = serde_json::from_value(status).unwrap();
        let termination: Option<ContainerStateTerminated> = serde_json::from_value(termination).unwrap();
        let zero: Time = serde_json::from_value(json!("2026-01-02T03:04:00Z")).unwrap();
        let Phase::Finished { at, ran_ms } = phase_after_exit(&status, termination.as_ref()) else {
            panic!("the phase should be Finished")
        };
        (at.since(to_moment(&zero)) / 1000, ran_ms / 1000, was_killed(&status, termination.as_ref()))
    }

    #[test]
    fn start_error_has_zero_run_time() {
        let termination = json!({ "exitCode": 128, "reason": "StartError",
            "startedAt": "1970-01-01T00:00:00Z", "finishedAt": "2026-01-02T03:04:07Z" });
        assert_eq!(
            read(termination, json!({ "phase": "Failed", "startTime": "2026-01-02T03:04:05Z" })),
            (7, 0, false)
        );
    }

    #[test]
    fn detects_sigkill_regardless_of_reason() {
        for reason in ["OOMKilled", "Error", "ContainerStatusUnknown"] {
            let termination = json!({ "exitCode": 137, "reason": reason,
                "startedAt": "2026-01-02T03:04:05Z", "finishedAt": "2026-01-02T03:04:25Z" });
            assert_eq!(read(termination, json!({ "phase": "Failed" })), (25, 20, true), "{reason}");
        }
    }

    #[test]
    fn falls_back_to_pod_timestamps() {
        let conditions = json!([
            { "type": "PodScheduled", "status": "True", "lastTransitionTime": "2026-01-02T03:04:05Z" },
            { "type": "Ready", "status": "False", "lastTransitionTime": "2026-01-02T03:04:35Z" }]);
        let status = |reason: &str| json!({ "phase": "Failed", "reason": reason, "startTime": "2026-01-02T03:04:05Z", "conditions": conditions });
        assert_eq!(
            read(json!({ "exitCode": 137, "reason": "ContainerStatusUnknown" }), status("")),
            (35, 30, true)
        );
        assert_eq!(read(json!(null), status("Evicted")), (35, 30, true));
        let rejected_by_kubelet =
            json!({ "phase": "Failed", "reason": "OutOfmemory", "startTime": "2026-01-02T03:04:05Z" });
        assert_eq!(read(json!(null), rejected_by_kubelet), (5, 0, false));
    }

    #[test]
    fn last_line_of_a_crash_is_never_quoted() {
        let describe = |code: i32| {
            let termination = json!({ "exitCode": code, "message": "argc: 2\nargv[1]: \"hunter2\"" });
            describe_exit(&serde_json::from_value(termination).unwrap())
        };
        assert_eq!(describe(139).as_deref(), Some("signal 11 (SIGSEGV)"));
        assert_eq!(describe(137).as_deref(), Some("signal 9 (SIGKILL)"));
        assert_eq!(describe(1), None);
    }
}
