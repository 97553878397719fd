//! Tracks when and why each shard lacks a primary.

use std::time::Duration;

use super::member::{Member, primary_of};
use crate::model::outages::{Outage, OutageCause, Outages, PrimaryLog, PrimaryPod};
use crate::model::{Observed, Phase, Pod, ProbeFailure, Shard, Snapshot, Worker};

/// How long a planned failover explains a change of primary. Valkey abandons one after 5 s.
const HAND_OVER_VALIDITY: Duration = Duration::from_secs(30);

/// Returns the outages after this snapshot. `members` looks up a shard's members.
pub(crate) fn outages_after<'v, 'a: 'v>(
    before: &Outages,
    s: &Snapshot,
    members: impl Fn(Shard) -> &'v [Member<'a>],
) -> Outages {
    let mut logs = before.0.clone();
    logs.retain(|shard, _| s.desired.wants(*shard) || !members(*shard).is_empty());
    for (shard, log) in &mut logs {
        update(log, s, members(*shard));
    }
    for shard in s.desired.shards() {
        if let Some((member, _)) = primary_of(members(shard)) {
            let new_log = || PrimaryLog { primary: primary_pod(member.pod), outage: None, hand_over: None };
            logs.entry(shard).or_insert_with(new_log);
        }
    }
    Outages(logs)
}

fn update(log: &mut PrimaryLog, s: &Snapshot, members: &[Member<'_>]) {
    let current = primary_of(members).map(|(member, _)| member.pod);
    let is_same = current.is_some_and(|pod| pod.uid == log.primary.uid);
    let ongoing = log.outage.take_if(|outage| outage.ended.is_none());
    if is_same && ongoing.is_none() {
        return;
    }
    let mut outage = ongoing.unwrap_or_else(|| Outage {
        primary: log.primary.clone(),
        began: s.monitors.unanswered_since.get(&log.primary.uid).map_or(s.now, |since| s.now.min(*since)),
        ended: None,
        cause: OutageCause::Demoted,
        hand_over: None,
    });
    outage.cause = outage.cause.max(symptom(s, &log.primary, members));
    if let Some(pod) = current {
        outage.ended = Some(s.now);
        outage.hand_over = log.hand_over.take().filter(|started| {
            started.to == pod.uid
                && s.now < started.at + HAND_OVER_VALIDITY
                && outage.cause <= OutageCause::PodDeleted
        });
        log.primary = primary_pod(pod);
    }
    log.outage = Some(outage);
}

/// Returns what this snapshot shows about the last primary.
fn symptom(s: &Snapshot, primary: &PrimaryPod, members: &[Member<'_>]) -> OutageCause {
    let member = members.iter().find(|member| member.pod.uid == primary.uid);
    if member.is_some_and(|member| member.node().is_some()) {
        return OutageCause::Demoted;
    }
    let worker = primary.worker.as_ref().and_then(|name| s.kubernetes.workers.get(name));
    if s.monitors.unacknowledged.contains(&primary.uid) || worker.is_some_and(Worker::is_given_up) {
        return OutageCause::WorkerUnreachable;
    }
    let Some(member) = member else { return OutageCause::PodDeleted };
    let has_stopped = member.pod.phase != Phase::Running
        || matches!(member.observed, Observed::Unreachable(ProbeFailure::Refused | ProbeFailure::Reset));
    match member.observed {
        Observed::Unreachable(ProbeFailure::Busy) => OutageCause::NodeBusy,
        _ if has_stopped && member.pod.terminating => OutageCause::PodDeleted,
        _ if has_stopped => OutageCause::NodeRefuses,
        _ => OutageCause::NodeSilent,
    }
}

fn primary_pod(pod: &Pod) -> PrimaryPod {
    PrimaryPod { name: pod.name.clone(), uid: pod.uid.clone(), worker: pod.worker.clone() }
}
