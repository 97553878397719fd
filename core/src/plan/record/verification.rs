//! Records the results of backup verifications, and schedules the next one.

use std::time::Duration;

use super::pass::FinishedPass;
use super::transfer_runs::{EndedRun, ended_run, recorded_run};
use crate::api::convert::{api_time, moment_of};
use crate::api::transfer_status::BackupStatus;
use crate::api::verification_status::{LastVerification, VerificationResult};
use crate::model::backoff::doubled_delay;
use crate::model::quantity::format_count;
use crate::model::transfer::{LATEST, TransferResult, VerificationRecord, Verified, Work, fingerprint_of};
use crate::model::{ClusterKey, Moment, Snapshot};
use crate::plan::analysis::backups::is_open_verification_request;

const WEEK_MS: i64 = 7 * 86_400_000;
/// The least time from a verification that passed to the weekly one.
const MIN_INTERVAL: Duration = Duration::from_hours(24);
/// The delay after a verification that could not finish. It doubles up to [`MAX_RETRY_DELAY`].
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The longest such delay. Every attempt may read the whole backup.
const MAX_RETRY_DELAY: Duration = Duration::from_hours(6);
/// How many automatic verifications in a row must fail before the backups count as unreliable. That takes 10 minutes.
const REPORTED_FAILURES: i64 = 7;

/// Records a verification that has ended in this pass. Apart from damage, only a result for the `newest` backup counts.
pub(super) fn record_verification(pass: &FinishedPass<'_>, status: &mut BackupStatus, newest: &str) {
    let s = pass.snapshot;
    let Some(run) = ended_verification_run(pass) else { return };
    let is_requested = is_open_verification_request(s, run.task.order.request.as_ref());
    let is_for_latest = matches!(&run.task.work, Work::Verify { name, .. } if name == LATEST);
    let Some(ended) = to_verification_status(run) else { return };
    if ended.result == VerificationResult::Damaged {
        record_damage(status, &ended.backup, s.now);
    }
    if ended.backup != newest && !is_for_latest {
        return;
    }
    let next_at = match ended.result {
        VerificationResult::Intact => {
            status.failed_verification = None;
            status.verification.passed_at = Some(api_time(s.now));
            status.verification.kept = Some(ended.backup);
            weekly_turn(&s.desired.key, s.now + MIN_INTERVAL)
        }
        VerificationResult::Damaged => {
            status.failed_verification = Some(ended.message);
            weekly_turn(&s.desired.key, s.now + MIN_INTERVAL)
        }
        VerificationResult::Failed => {
            if is_requested || ended.run.failures >= REPORTED_FAILURES {
                status.failed_verification = Some(ended.message);
            }
            let retries = u32::try_from(ended.run.failures - 1).unwrap_or_default();
            s.now + doubled_delay(FIRST_RETRY_DELAY, retries, MAX_RETRY_DELAY)
        }
    };
    status.verification.next_at = Some(api_time(next_at));
}

fn record_damage(status: &mut BackupStatus, name: &str, now: Moment) {
    // Damage in an older backup must not hide that the newest one has to be replaced.
    if !status.is_newest_damaged() {
        status.verification.damaged = Some(name.to_owned());
    }
    status.verification.damaged_at = Some(api_time(now));
    if status.verification.kept.as_ref().is_none_or(|kept| kept == name) {
        let previous = status.recent.iter().skip_while(|backup| backup.name != name).nth(1);
        status.verification.kept = previous.map(|backup| backup.name.clone());
    }
}

/// Sets when the newest backup is verified. `is_due_now` means that it has just completed, and is the first in its
/// storage or follows one that did not pass.
pub(super) fn schedule_verification(s: &Snapshot, status: &mut BackupStatus, is_due_now: bool) {
    let verification = &mut status.verification;
    if !s.desired.backup.as_ref().is_some_and(|backup| backup.verifies) {
        verification.next_at = None;
        // Nothing would ever take its place.
        verification.kept.take_if(|_| status.failed_verification.is_none());
        return;
    }
    // A later time comes from a wrong clock.
    let latest = weekly_turn(&s.desired.key, s.now + MIN_INTERVAL);
    if is_due_now {
        verification.next_at = Some(api_time(s.now));
    } else if verification.next_at.as_ref().is_none_or(|at| moment_of(at) > latest) {
        verification.next_at = Some(api_time(weekly_turn(&s.desired.key, s.now)));
    }
}

/// Returns the cluster's first turn after this time. Its place in the week comes from its UID, so that clusters are
/// spread evenly even if they are created or upgraded together.
fn weekly_turn(cluster: &ClusterKey, after: Moment) -> Moment {
    let hash = u64::from_str_radix(fingerprint_of(&cluster.uid).as_str(), 16).unwrap_or_default();
    let place_ms = hash.cast_signed().rem_euclid(WEEK_MS);
    after.plus_ms(WEEK_MS - (after.0 - place_ms).rem_euclid(WEEK_MS))
}

/// Returns the result of a verification whose Pod has ended or could not be created.
pub(super) fn ended_verification(pass: &FinishedPass<'_>) -> Option<LastVerification> {
    ended_verification_run(pass).and_then(to_verification_status)
}

fn ended_verification_run<'a>(pass: &'a FinishedPass<'_>) -> Option<EndedRun<'a>> {
    let is_verification = |work: &Work| matches!(work, Work::Verify { .. });
    ended_run(pass, is_verification, pass.snapshot.recorded.verification.as_ref().map(|last| &last.run))
}

fn to_verification_status(EndedRun { task, result, run }: EndedRun<'_>) -> Option<LastVerification> {
    let Work::Verify { name: requested, .. } = &task.work else { return None };
    let (backup, result, message) = match result {
        TransferResult::Verified(Verified { name, keys, damage: None, journal }) => {
            let journal = journal.map(|(segments, until)| {
                format!(
                    "; its {segments} journal segments are intact and cover writes up to {}",
                    until.rfc_3339()
                )
            });
            let message = format!(
                "Backup {name} is intact and contains {}{}",
                format_count(keys, "key"),
                journal.unwrap_or_default()
            );
            (name, VerificationResult::Intact, message)
        }
        TransferResult::Verified(Verified { name, damage: Some(why), .. }) => {
            let message = format!("Backup {name} is damaged: {why}");
            (name, VerificationResult::Damaged, message)
        }
        TransferResult::Failed(why) => (
            requested.clone(),
            VerificationResult::Failed,
            format!("Backup {requested} could not be verified: {why}"),
        ),
        TransferResult::BackedUp(_)
        | TransferResult::Loaded(_)
        | TransferResult::NeedsLayout(_)
        | TransferResult::RewindChecked(_)
        | TransferResult::Stopped => {
            return None;
        }
    };
    Some(LastVerification {
        request: task.order.request.clone().unwrap_or_default(),
        backup,
        result,
        message,
        run,
    })
}

/// Parses `status.lastVerification`.
pub(super) fn recorded_verification(last: &LastVerification) -> VerificationRecord {
    VerificationRecord { request: last.request.clone(), run: recorded_run(&last.run) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_weekly_and_spread_over_the_week() {
        let (now, mut per_day) = (Moment(1_800_000_000_000), [0; 7]);
        for number in 0..700 {
            let cluster = ClusterKey { uid: format!("uid-{number}"), ..ClusterKey::default() };
            let turn = weekly_turn(&cluster, now);
            per_day[usize::try_from((turn.since(now) - 1) / 86_400_000).unwrap()] += 1;
            assert_eq!(weekly_turn(&cluster, turn + MIN_INTERVAL).since(turn), WEEK_MS);
        }
        assert!(per_day.iter().all(|count| (70..130).contains(count)), "{per_day:?}");
    }
}
