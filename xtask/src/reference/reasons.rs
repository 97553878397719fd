//! Generates the reference page for the reason codes in statuses and events.

use valkey_cluster_core::api::{Severity, StatusReason};

use super::page::Page;

const INTRODUCTION: &str = "\
These reasons appear in a cluster's [status](status.md) and Warning events. The accompanying message identifies the
affected Pods, shards or fields. `kubectl valkey status` prints the fix with your cluster's name filled in.";

/// The severities with their headings and explanations.
const SECTIONS: [(Severity, &str, &str); 6] = [
    (
        Severity::Failure,
        "Failures",
        "The cluster is not Ready. Failures appear in the `Degraded` condition and as Warning events. Any reason not
         listed here comes from Kubernetes and explains why a Pod cannot start, such as `FailedMount`.",
    ),
    (
        Severity::Mistake,
        "Mistakes",
        "Mistakes also appear in `Degraded`, but do not affect clients. The cluster stays Ready.",
    ),
    (
        Severity::Notice,
        "Notices",
        "A notice raises a Warning event, and sets a condition of the same name while it applies.",
    ),
    (
        Severity::Loss,
        "Losses",
        "Data loss raises a Warning event. The most recent loss is kept in `status.lastLoss`.",
    ),
    (Severity::Incident, "Incidents", "Incidents are reported only as Warning events."),
    (
        Severity::Delay,
        "Delays",
        "Delays appear in `status.refused`, the log and the `valkey_operator_blocked` metric.",
    ),
];

pub(super) fn reasons_page() -> Page {
    let mut page = Page::new("reasons.md", "Reasons", "core/src/api/reasons.rs");
    page.text(INTRODUCTION);
    for (severity, heading, explanation) in SECTIONS {
        page.heading(2, heading);
        page.text(explanation);
        for reason in StatusReason::ALL.iter().filter(|reason| reason.severity() == severity) {
            page.name(3, reason.as_str());
            page.text(reason.meaning());
            if let Some(remedy) = reason.remedy() {
                page.text(&format!("**What to do:** {remedy}."));
            }
        }
    }
    page
}
