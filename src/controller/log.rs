//! Logs plans and step results, using fixed messages and filterable fields.
//!
//! Fields use the same values as metric labels: `step` matches the `step` label, and `reason` matches `why` for
//! a planned step or `code` for a blocked one.

use crate::model::{BlockReason, Failure, Outcome, Plan, StepResult};
use crate::state::published::LastPublished;

/// Logs a planned step with its Pod, shard and reason as fields. This is a macro because the log level must
/// be a constant.
macro_rules! step {
    ($level:ident, $proposal:expr, $($rest:tt)+) => {
        tracing::$level!(
            step = $proposal.step.kind().label(),
            pod = $proposal.step.member().map(|(pod, _)| pod.as_str()),
            shard = $proposal.step.member().map(|(_, shard)| shard.0),
            reason = %$proposal.why,
            action = %$proposal.step,
            $($rest)+
        )
    };
}

/// Logs the plan if it has changed, and otherwise increments its repeat count.
pub(super) fn log_changed_plan(plan: &Plan, last: &mut LastPublished) {
    let text = plan.to_string();
    if last.plan == text {
        last.repeats = last.repeats.saturating_add(1);
    } else {
        (last.plan, last.repeats) = (text, 0);
        log_plan(plan);
    }
}

fn log_plan(plan: &Plan) {
    for proposal in &plan.steps {
        step!(info, proposal, detail = proposal.note, "step planned");
    }
    // During a rolling update, every remaining shard waits for its turn. Logging each of them with every plan would
    // take a number of lines that is quadratic in the number of shards.
    let (queued, others): (Vec<_>, Vec<_>) =
        plan.blocked.iter().partition(|blocked| blocked.code == BlockReason::DisruptionBudget);
    for blocked in others.into_iter().chain(queued.into_iter().take(1)) {
        let (step, shard) = (blocked.failure.as_ref().map(|f| f.kind.label()), blocked.shard.map(|s| s.0));
        tracing::info!(step, shard, reason = ?blocked.code, detail = blocked.advice.to_string(), "step blocked");
    }
    for waiting in &plan.waiting {
        let shard = waiting.shard.map(|s| s.0);
        tracing::debug!(shard, reason = ?waiting.stage, detail = waiting.message, "waiting");
    }
    if plan.quiet() && plan.blocked.is_empty() {
        tracing::info!("nothing to do");
    }
}

/// Logs a skipped or failed step.
pub(super) fn log_result(StepResult { proposal, outcome }: &StepResult) {
    match outcome {
        Outcome::Done => {}
        Outcome::Stale(detail) => step!(info, proposal, detail, "step skipped, precondition changed"),
        Outcome::CopiesDiffer(differences) => {
            for difference in differences {
                let detail = format!("{}: {difference}", difference.replica);
                step!(warn, proposal, detail, "a replica differs from its primary");
            }
        }
        Outcome::Failed(Failure { message: error, .. }) => step!(warn, proposal, error, "step failed"),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use serde_json::{Value, json};

    use super::*;
    use crate::model::{ApiStep, PodName, PodRef, PodUid, Proposal, Reason, Shard};

    fn capture_logs(emit_logs: impl FnOnce()) -> Vec<Value> {
        let (reader, writer) = std::io::pipe().unwrap();
        let subscriber = tracing_subscriber::fmt().json().with_writer(Mutex::new(writer)).finish();
        tracing::subscriber::with_default(subscriber, emit_logs);
        let text = std::io::read_to_string(reader).unwrap();
        text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["fields"].take()).collect()
    }

    #[test]
    fn logs_fields_and_skips_repeated_plans() {
        let pod = PodRef { name: PodName::new("valkey-a-2-0"), uid: PodUid::new("u"), shard: Shard(2) };
        let proposal = Proposal::new(ApiStep::SetGate { pod, ready: true }, Reason::Report, "in sync");
        let mut planned = Plan { steps: vec![proposal.clone()], ..Plan::default() };
        planned.block(BlockReason::NoWorker, Some(Shard(1)), "all are cordoned".to_owned());
        let mut last = LastPublished::default();
        let lines = capture_logs(|| {
            for repeats in [0, 1] {
                log_changed_plan(&planned, &mut last);
                assert_eq!(last.repeats, repeats);
            }
            log_result(&StepResult { proposal, outcome: Outcome::Failed("forbidden".into()) });
        });
        let step_line = |message: &str, field: &str, text: &str| {
            json!({ "message": message, "step": "SetGate", "pod": "valkey-a-2-0", "shard": 2,
                "reason": "Report", "action": "gate valkey-a-2-0 true", field: text })
        };
        let blocked = json!({ "message": "step blocked", "shard": 1, "reason": "NoWorker", "detail": "all are cordoned" });
        assert_eq!(
            lines,
            [
                step_line("step planned", "detail", "in sync"),
                blocked,
                step_line("step failed", "error", "forbidden")
            ]
        );
    }
}
