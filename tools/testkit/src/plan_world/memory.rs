//! Parses the test case lines for the operator's observation history, and for how peers see a node.

use valkey_cluster_core::model::LeadershipState;
use valkey_cluster_core::model::backoff::Attempts;
use valkey_cluster_core::model::fence::LastContact;
use valkey_cluster_core::model::full_sync::{GuardState, MeasuredSync, SyncAttempts};
use valkey_cluster_core::model::history::RoleChange;
use valkey_cluster_core::model::memory_pressure::history::Pressure;
use valkey_cluster_core::model::monitors::MonitorState;
use valkey_cluster_core::model::pacing::GuardFailure;
use valkey_cluster_core::model::{
    Moment, NodeId, NodeStep, ObservationHistory, Observed, Outcome, Peer, PodName, PodUid, Shard, Slots,
    Snapshot, Target, WorkerName,
};

use super::base::{NOW, ip, node_id, pod_name};
use super::words::{ParseResult, parse, parse_member};

/// Applies a `past` line, which sets what the operator remembers from earlier passes. The first word
/// selects the fact, and most lines go on with a member and how long ago it happened. For example, `past
/// silent 1-0 500` means that member 1-0 has been unreachable for 500 ms.
pub(super) fn apply_history(s: &mut Snapshot, words: &[&str]) -> ParseResult {
    let ago = |ms_ago: &str| Ok::<_, String>(Moment(NOW - parse::<i64>(ms_ago)?));
    match words {
        ["lost"] => (s.history, s.monitors) = (ObservationHistory::default(), MonitorState::default()),
        // refused <worker> [<ms ago>]: a Pod intended for this worker was not scheduled there
        ["refused", worker] => s.history.record_failed_move(&WorkerName::new(*worker), Moment(NOW)),
        ["refused", worker, ms_ago] => s.history.record_failed_move(&WorkerName::new(*worker), ago(ms_ago)?),
        ["home", at, worker] => {
            let (shard, index) = parse_member(at)?;
            s.history.node_workers.insert(node_id(shard, index), WorkerName::new(*worker));
        }
        // headless <ms since a primary went missing>
        ["headless", ms_ago] => s.history.primary_missing_since = Some(ago(ms_ago)?),
        ["unowned", ms_ago] => s.history.slots_unowned_since = Some(ago(ms_ago)?),
        // flight <dead primary's ID> <ms since the last attempt> [<ms since the first>]: a failover in progress
        ["flight", id, last, first @ ..] if first.len() < 2 => {
            let (at, since) = (ago(last)?, ago(first.first().unwrap_or(last))?);
            let (new_primary, dead) = (NodeId::new("new-primary"), Some(NodeId::new(*id)));
            s.history.role_changes.push(RoleChange { at, since, shard: Shard(0), new_primary, dead });
        }
        ["silent", at, ms_ago] => {
            let (shard, index) = parse_member(at)?;
            s.history.unreachable_since.insert(PodUid::new(format!("u{shard}-{index}")), ago(ms_ago)?);
        }
        ["unacknowledged", at] => {
            let (shard, index) = parse_member(at)?;
            s.monitors.unacknowledged.insert(PodUid::new(format!("u{shard}-{index}")));
        }
        ["late", ms_ago] => s.monitors.late_reply_at = Some(ago(ms_ago)?),
        ["changing"] => s.history.pings.is_changing = true,
        ["settled", ms_ago] => s.history.pings.unneeded_since = Some(ago(ms_ago)?),
        ["shortened", ms_ago] => s.history.pings.shortened_at = Some(ago(ms_ago)?),
        ["acknowledged"] => s.monitors.unacknowledged.clear(),
        ["cut-off", at, ms] => {
            let (shard, index) = parse_member(at)?;
            s.monitors.unacknowledged.insert(PodUid::new(format!("u{shard}-{index}")));
            s.history.lost_primaries.insert(node_id(shard, index), ago(ms)?);
        }
        ["armed", at] => {
            let (shard, index) = parse_member(at)?;
            let contact = LastContact { was_armed: true, changes: 0 };
            s.monitors.last_contacts.insert(PodUid::new(format!("u{shard}-{index}")), contact);
        }
        ["synced", at, ms_ago] => {
            let record = s.history.synced.get_mut(&parse_member_id(at)?);
            record.ok_or("the member is not in sync")?.since = ago(ms_ago)?;
        }
        ["epoch", epoch] => s.history.epoch_before_loss = Some(parse(epoch)?),
        ["api", ms] => s.api_silence_ms = parse(ms)?,
        ["expired"] => (s.leadership, s.api_silence_ms) = (LeadershipState::LeaseExpired, 15_000),
        ["standby"] => s.leadership = LeadershipState::Standby,
        // sync <bytes> <ms>: the size and duration of a measured full sync
        ["sync", bytes, ms] => {
            s.history.copies.measured = Some(MeasuredSync { bytes: parse(bytes)?, ms: parse(ms)? });
        }
        // stalled <source member> <target member>: a slot migration that keeps failing
        ["stalled", source, target] => record_stall(s, parse_member(source)?, parse_member(target)?),
        // deposed <member>: the node was unresponsive while it owned slots
        ["deposed", at] => drop(s.history.copies.unresponsive_owners.insert(parse_member_id(at)?)),
        // behind <member>: the replica is known to be missing writes
        ["behind", at] => drop(s.history.copies.behind.insert(parse_member_id(at)?)),
        // failures <member> <number of failed syncs> <ms since the last one>
        ["failures", at, count, ms_ago] => {
            let attempts = SyncAttempts {
                failures: Attempts { count: parse(count)?, last: ago(ms_ago)? },
                ..SyncAttempts::default()
            };
            s.history.copies.attempts.insert(parse_member_id(at)?, attempts);
        }
        ["guard", at, state] => {
            let (shard, index) = parse_member(at)?;
            s.monitors
                .guards
                .insert(PodUid::new(format!("u{shard}-{index}")), parse_guard_state(shard, state)?);
        }
        // pressure <member> <lowest resident memory in MiB>
        ["pressure", at, mib] => {
            let (shard, index) = parse_member(at)?;
            let pressure = Pressure { lowest: parse::<u64>(mib)? << 20, fragmented_since: None };
            s.history.memory.pressure.insert(PodUid::new(format!("u{shard}-{index}")), pressure);
        }
        ["compacting", at] => {
            let (shard, index) = parse_member(at)?;
            let compaction = s.history.memory.compactions.entry(shard).or_default();
            compaction.replacing.insert(PodUid::new(format!("u{shard}-{index}")));
        }
        ["name", name, ms_ago] => drop(s.history.pod_names.insert(PodName::new(*name), ago(ms_ago)?)),
        _ => return Err("unknown line".to_owned()),
    }
    Ok(())
}

fn parse_member_id(text: &str) -> Result<NodeId, String> {
    parse_member(text).map(|(shard, index)| node_id(shard, index))
}

/// Parses the state of a fork guard, which keeps a fork within the memory limit. A running guard `allows` a
/// full sync, `slows` or `stalls` writers, or `borrows` (its fork counts on a loan). A failed one has `lost` the forking
/// node, or found the sync too `slow`.
fn parse_guard_state(shard: Shard, state: &str) -> Result<GuardState, String> {
    let failure = match state {
        "allows" | "slows" | "stalls" | "borrows" => None,
        "lost" => Some(GuardFailure::SourceLost),
        "slow" => Some(GuardFailure::TooSlow),
        _ => return Err(format!("unknown fork guard state {state:?}")),
    };
    Ok(GuardState {
        shard,
        is_running: failure.is_none(),
        allows_sync: state == "allows",
        fork_limit: (state == "borrows").then_some(1724 << 20),
        slows_writers: matches!(state, "slows" | "stalls"),
        stalls_writers: state == "stalls",
        failure,
    })
}

/// Records that every node has rejected this setting value.
pub(super) fn record_rejected_setting(s: &mut Snapshot, (key, value): (&str, &str), error: &str) {
    for node in s.valkey.nodes.values().filter_map(Observed::reported) {
        let rejection = (value.to_owned(), Err(error.to_owned()));
        s.valkey.applied.insert((node.id.clone(), key.to_owned()), rejection);
    }
}

/// Changes this node's entry in every other node's peer list.
pub(super) fn change_peer_entries(s: &mut Snapshot, (shard, index): (Shard, u16), change: fn(&mut Peer)) {
    let id = node_id(shard, index);
    for observed in s.valkey.nodes.values_mut() {
        if let Observed::Reported(n) = observed
            && let Some(p) = n.peers.entries_mut().get_mut(&id)
        {
            change(p);
        }
    }
}

/// Records that the key-by-key migration between these members has been failing for a minute.
fn record_stall(s: &mut Snapshot, source: (Shard, u16), target: (Shard, u16)) {
    let to_target = |(shard, index)| Target {
        pod: pod_name(shard, index),
        uid: PodUid::new(format!("u{shard}-{index}")),
        shard,
        node: node_id(shard, index),
        ip: ip(shard, index),
    };
    let step =
        NodeStep::MigrateSlotsByKey { on: to_target(source), to: to_target(target), slots: Slots::none() }
            .into();
    for at in [NOW - 60_000, NOW] {
        s.history.stalls.record(&step, &Outcome::Failed("a key is too large".into()), Moment(at));
    }
}
