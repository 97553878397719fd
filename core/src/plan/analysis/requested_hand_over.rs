//! The target and progress of a planned failover requested by annotation.

use crate::model::{HandOverRequest, PodName, Shard};
use crate::plan::analysis::failover_candidates::failover_candidates;
use crate::plan::analysis::{modules, shards};
use crate::view::{ClusterView, Member};

/// The progress of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HandOverProgress {
    /// The request is invalid. The message explains why, and how to fix the annotation.
    Refused(String),
    /// The request is not recorded in the status yet.
    New {
        /// The current primary.
        current_primary: PodName,
    },
    /// The failover is pending. The message says what it is waiting for.
    Pending(String),
    /// The failover has completed.
    Done(String),
}

/// Returns the shard that the failover request applies to, if there is a valid request.
pub(crate) fn requested_shard(v: &ClusterView<'_>) -> Option<Shard> {
    requested_target(v, v.snapshot.requests.hand_over.as_ref()?).ok().map(|(shard, _)| shard)
}

/// Returns the progress of the request, if there is one.
pub fn request_progress(v: &ClusterView<'_>) -> Option<HandOverProgress> {
    let request = v.snapshot.requests.hand_over.as_ref()?;
    if !v.snapshot.recorded.formation_complete {
        return None;
    }
    Some(progress_of(v, request))
}

fn progress_of(v: &ClusterView<'_>, request: &HandOverRequest) -> HandOverProgress {
    let done = HandOverProgress::Done(format!("Planned failover completed: {}", request.wanted));
    if request.done {
        return done;
    }
    let (shard, to) = match requested_target(v, request) {
        Ok(target) => target,
        Err(why) => return HandOverProgress::Refused(why),
    };
    let Some((primary, _)) = v.primary(shard) else {
        return HandOverProgress::Pending(format!("Shard {shard} has no available primary"));
    };
    if is_request_fulfilled(request, primary, to) {
        return done;
    }
    // `from` is the primary at the time of the request, and is only set once the status records the request.
    if request.from.is_none() {
        return HandOverProgress::New { current_primary: primary.pod.name.clone() };
    }
    let Some(successor) = requested_successor(v) else {
        let replica = to.map_or_else(|| format!("a replica of shard {shard}"), |m| m.pod.name.to_string());
        let message = modules::indexing_wait(v, shard)
            .unwrap_or_else(|| format!("Waiting until {replica} is in sync and known to all primaries"));
        return HandOverProgress::Pending(message);
    };
    HandOverProgress::Pending(format!(
        "Planned failover of shard {shard} from {} to {}",
        primary.pod.name, successor.pod.name
    ))
}

/// Returns the requested replica, if it can take over now.
pub(crate) fn requested_successor<'v, 'a>(v: &'v ClusterView<'a>) -> Option<&'v Member<'a>> {
    let (shard, named) = requested_target(v, v.snapshot.requests.hand_over.as_ref()?).ok()?;
    let mut candidates = failover_candidates(v, shard).into_iter();
    match named {
        Some(named) => candidates.find(|candidate| candidate.pod.uid == named.pod.uid),
        None => candidates.next(),
    }
}

/// Whether the named member is now the primary or, if the request only names a shard, whether that shard's
/// primary has changed since the request was recorded.
pub(crate) fn is_request_fulfilled(
    request: &HandOverRequest,
    primary: &Member<'_>,
    to: Option<&Member<'_>>,
) -> bool {
    match to {
        Some(to) => to.pod.uid == primary.pod.uid,
        None => request.from.as_ref().is_some_and(|from| *from != primary.pod.name),
    }
}

/// The shard, and the member to promote if the annotation names one.
pub(crate) type RequestedTarget<'v, 'a> = (Shard, Option<&'v Member<'a>>);

/// Resolves the annotation, a shard number or Pod name. Returns a message for the user if it matches neither.
pub(crate) fn requested_target<'v, 'a>(
    v: &'v ClusterView<'a>,
    request: &HandOverRequest,
) -> Result<RequestedTarget<'v, 'a>, String> {
    let requested = request.wanted.as_str();
    let help = "set the annotation to a pod of this cluster or to a shard number";
    if let Ok(number) = requested.parse::<u16>() {
        let shard = Shard(number);
        return if shards::has_slots(v, shard) {
            Ok((shard, None))
        } else {
            Err(format!("there is no shard {number}: {help}"))
        };
    }
    let member = v.all_members().find(|m| m.pod.name.as_str() == requested && m.is_staying());
    member.map(|m| (m.pod.shard, Some(m))).ok_or_else(|| format!("there is no pod {requested}: {help}"))
}
