//! The hand-over that an annotation requests: its target and its progress.

use crate::model::{HandOverRequest, PodName, Proposal, Reason, Shard};
use crate::plan::analysis::failover_candidates::{failover_candidates, hand_over_step};
use crate::plan::analysis::{modules, shards};
use crate::view::{ClusterView, Member};

/// The progress of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HandOverProgress {
    /// It can never be done: the reason, and what to write instead.
    Refused(String),
    /// It is not recorded in the status yet.
    New {
        /// The current primary.
        leads: PodName,
    },
    /// It is still to be done: what it waits for.
    Pending(String),
    /// It was done.
    Done(String),
}

/// Returns the shard that the request is about. The user decides which member leads it.
pub(crate) fn requested_shard(v: &ClusterView<'_>) -> Option<Shard> {
    requested_target(v, v.snapshot.requests.hand_over.as_ref()?).ok().map(|(shard, _)| shard)
}

/// Returns the progress of the request, if there is one.
pub fn request_progress(v: &ClusterView<'_>) -> Option<HandOverProgress> {
    progress_and_step(v).map(|(verdict, _)| verdict)
}

pub(crate) fn progress_and_step(v: &ClusterView<'_>) -> Option<(HandOverProgress, Option<Proposal>)> {
    let request =
        v.snapshot.requests.hand_over.as_ref().filter(|_| v.snapshot.recorded.formation_complete)?;
    let alone = |verdict| Some((verdict, None));
    let done = || HandOverProgress::Done(format!("Planned failover completed: {}", request.wanted));
    if request.done {
        return alone(done());
    }
    let (shard, to) = match requested_target(v, request) {
        Ok(aim) => aim,
        Err(why) => return alone(HandOverProgress::Refused(why)),
    };
    let Some((primary, _)) = v.primary(shard) else {
        return alone(HandOverProgress::Pending(format!("Shard {shard} has no available primary")));
    };
    if is_done(request, primary, to) {
        return alone(done());
    }
    if request.from.is_none() {
        return alone(HandOverProgress::New { leads: primary.pod.name.clone() });
    }
    let mut candidates = failover_candidates(v, shard).into_iter();
    let Some(candidate) = candidates.find(|m| to.is_none_or(|to| m.pod.uid == to.pod.uid)) else {
        let replica = to.map_or_else(|| format!("a replica of shard {shard}"), |m| m.pod.name.to_string());
        let message = modules::indexing_wait(v, shard)
            .unwrap_or_else(|| format!("Waiting until {replica} is in sync and known to all primaries"));
        return alone(HandOverProgress::Pending(message));
    };
    let message =
        format!("Planned failover of shard {shard} from {} to {}", primary.pod.name, candidate.pod.name);
    let step = hand_over_step(primary, candidate, Reason::Requested, "requested by annotation");
    Some((HandOverProgress::Pending(message), step))
}

pub(crate) fn is_done(request: &HandOverRequest, primary: &Member<'_>, to: Option<&Member<'_>>) -> bool {
    match to {
        Some(to) => to.pod.uid == primary.pod.uid,
        None => request.from.as_ref().is_some_and(|from| *from != primary.pod.name),
    }
}

/// The shard, and the member that should lead it if the annotation names one.
pub(crate) type RequestedTarget<'v, 'a> = (Shard, Option<&'v Member<'a>>);

pub(crate) fn requested_target<'v, 'a>(
    v: &'v ClusterView<'a>,
    request: &HandOverRequest,
) -> Result<RequestedTarget<'v, 'a>, String> {
    let wanted = request.wanted.as_str();
    let help = "set the annotation to a pod of this cluster or to a shard number";
    if let Ok(number) = wanted.parse::<u16>() {
        let shard = Shard(number);
        return if shards::has_slots(v, shard) {
            Ok((shard, None))
        } else {
            Err(format!("there is no shard {number}: {help}"))
        };
    }
    let found = v.all_members().find(|m| m.pod.name.as_str() == wanted && m.is_staying());
    found.map(|m| (m.pod.shard, Some(m))).ok_or_else(|| format!("there is no pod {wanted}: {help}"))
}
