//! Parses the test case lines for in-sync sets and confirmed writes.
//!
//! A shard's in-sync set lists the members that may be promoted.

use valkey_cluster_core::model::in_sync::Recovery;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::{CONFIRMATION_POLICY, ConfirmedBranch};
use valkey_cluster_core::model::{ApiStep, FailureBackoff, NodeReport, Observed, PodUid, Snapshot, Step};
use valkey_cluster_core::plan::plan;

use super::base::node_id;
use super::words::{ParseResult, parse, parse_member};

pub(super) fn apply_line(s: &mut Snapshot, words: &[&str]) -> ParseResult {
    let id_at = |member: &str| parse_member(member).map(|(shard, index)| node_id(shard, index));
    match words {
        ["recorded"] => record(s)?,
        ["without", member] => {
            let id = id_at(member)?;
            s.recorded.in_sync.values_mut().for_each(|set| drop(set.members.remove(&id)));
        }
        ["successor", member] => {
            s.recorded.in_sync.get_mut(&parse_member(member)?.0).ok_or("no set is recorded")?.successor =
                Some(id_at(member)?);
        }
        ["primary", member] => {
            let set = s.recorded.in_sync.get_mut(&parse_member(member)?.0).ok_or("no set is recorded")?;
            (set.primary, set.epoch) = (id_at(member)?, set.epoch + 1);
        }
        ["refilling", member] => {
            let set = s.recorded.in_sync.get_mut(&parse_member(member)?.0).ok_or("no set is recorded")?;
            set.loss.as_mut().ok_or("no missing writes are recorded")?.recovery = Recovery::Refill;
        }
        ["outnumbered", member, ms] => {
            s.history.outnumbered_since.insert(id_at(member)?, s.now.plus_ms(-parse::<i64>(ms)?));
            s.history.maybe_outnumbered_since.clone_from(&s.history.outnumbered_since);
        }
        // lacks <member> <confirmed bytes> <ms since their primary was seen>
        ["lacks", member, bytes, ms] => add_missing_writes(s, member, parse(bytes)?, parse(ms)?)?,
        // unrelated <member>: the member's slots have confirmed writes on a stream that it never had.
        ["unrelated", member] => {
            add_missing_writes(s, member, 50, 1000)?;
            node_mut(s, &PodUid::new(format!("u{member}")))?.write_history.branch = None;
        }
        ["unvouched", member] => {
            drop(node_mut(s, &PodUid::new(format!("u{member}")))?.config.remove(CONFIRMATION_POLICY));
        }
        ["accept-loss", member] => drop(s.requests.accept_loss.insert(id_at(member)?)),
        ["refill", member] => drop(s.requests.refill.insert(id_at(member)?)),
        _ => return Err("unknown line".to_owned()),
    }
    Ok(())
}

/// Runs the planner and applies the in-sync set changes that it proposes, as if they had been recorded a
/// minute ago.
fn record(s: &mut Snapshot) -> ParseResult {
    for proposal in plan(s, &FailureBackoff::default()).steps {
        let Step::Api(ApiStep::RecordInSync(changes)) = proposal.step else { continue };
        for (shard, change) in changes {
            change.apply_to(&mut s.recorded.in_sync, shard);
            for (on, settings) in change.settings_before_write.into_iter().chain(change.settings_after_write)
            {
                node_mut(s, &on.uid)?.config.extend(settings);
            }
        }
    }
    s.recorded.in_sync.values_mut().for_each(|set| set.since = s.now.plus_ms(-60_000));
    Ok(())
}

/// Makes this member lack `bytes` of writes that the backup journal has confirmed, on a primary last seen
/// `ms` milliseconds ago.
fn add_missing_writes(s: &mut Snapshot, member: &str, bytes: u64, ms: i64) -> ParseResult {
    let (shard, index) = parse_member(member)?;
    let position = |offset| StreamPosition { id: "confirmed".to_owned(), offset };
    let node = node_mut(s, &PodUid::new(format!("u{shard}-{index}")))?;
    node.write_history.branch = Some(position(100));
    let slots = node.slots().clone();
    let contact = s.kubernetes.transfers.contact.as_mut();
    let report = contact.and_then(|contact| contact.report.as_mut()).ok_or("the journal has no report")?;
    let seen_at = report.at.plus_ms(-ms);
    report.confirmed.extend(ConfirmedBranch {
        end: position(100 + bytes),
        ancestors: Vec::new(),
        slots,
        seen_at,
    });
    Ok(())
}

fn node_mut<'a>(s: &'a mut Snapshot, uid: &PodUid) -> Result<&'a mut NodeReport, String> {
    match s.valkey.nodes.get_mut(uid) {
        Some(Observed::Reported(node)) => Ok(node),
        _ => Err("the node is unreachable".to_owned()),
    }
}
