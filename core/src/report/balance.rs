//! The condition and events for load-based rebalancing. Condition messages never contain measurements, so a
//! stable cluster causes no status updates.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::health::Health;
use super::names::{condition_reason, event_reason};
use super::types::short_list;
use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::balance::{Layout, LayoutPurpose, LoadFacts, mul_div};
use crate::model::event::EventNote;
use crate::model::{Advice, Shard};
use crate::plan::algorithms::balance::{
    BalanceRemedy, Imbalance, imbalance, imbalance_persists, remedy_with_clear_gain, round_layout,
};
use crate::plan::algorithms::slot_moves::{SlotMove, moves_between};
use crate::plan::analysis::shards::balance_record;
use crate::plan::analysis::statistics::why_not_measurable;
use crate::plan::record::balance::newest_balance_record;

/// The `Unbalanced` message keeps naming the same shard while that shard has at least this percentage of the
/// busiest shard's load.
const SIMILAR_PERCENT: u64 = 80;

/// The `Unbalanced` condition, with the shard and slot that its message names.
pub(super) struct Unbalanced {
    pub(super) reason: String,
    pub(super) advice: Advice,
    pub(super) shard: Option<i32>,
    pub(super) slot: Option<i32>,
}

/// Returns the `Unbalanced` condition while it is true.
pub(super) fn unbalanced(health: &Health<'_, '_>) -> Option<Unbalanced> {
    if let Some(advice) = why_not_measurable(health.view) {
        return Some(Unbalanced {
            reason: condition_reason::NO_STATISTICS.to_owned(),
            advice,
            shard: None,
            slot: None,
        });
    }
    let is_moving =
        newest_balance_record(health.view, health.plan).is_some_and(|record| record.reached_at.is_none());
    let facts = health.load.as_ref().filter(|_| !is_moving)?;
    let generation = Some(health.view.snapshot.desired.generation);
    let last_condition =
        unbalanced_condition(health.previous).filter(|c| c.observed_generation == generation);
    let reported = last_condition.map(|_| &health.previous.reported);
    let (last_shard, last_slot) = reported.map_or((None, None), |last| (last.busiest_shard, last.hot_slot));
    // If no imbalance is detected now, keep the previous condition until the load is clearly even or low.
    let Some(Imbalance { shard, remedy }) = imbalance(facts) else {
        let persisting_condition = last_condition
            .filter(|c| c.reason != condition_reason::NO_STATISTICS && imbalance_persists(facts));
        return persisting_condition.map(|c| Unbalanced {
            reason: c.reason.clone(),
            advice: listed_advice(health.previous).unwrap_or_else(|| c.message.as_str().into()),
            shard: last_shard,
            slot: last_slot,
        });
    };
    // Among shards or slots with a similar load, keep naming the same one.
    let last_reported = |shard: &Shard| last_shard == Some(shard.0.into());
    let shard = busiest_shards(facts).into_iter().find(last_reported).unwrap_or(shard);
    let remedy = sticky_remedy(facts, remedy, last_condition);
    let summary = format!("Shard {shard} has more {} than spec.balance allows", facts.settings.by);
    let mut slot = None;
    let (reason, detail, next) = match remedy {
        BalanceRemedy::HotSlot => {
            let slots = hottest_slots(facts, shard);
            let last_reported = slots.iter().find(|slot| last_slot == Some(i32::from(**slot)));
            let hottest = *last_reported.or(slots.first())?;
            slot = Some(hottest.into());
            let overload = facts.settings.by.overload_phrase();
            let detail = format!(", and moving slots would not help because slot {hottest} is {overload}");
            (condition_reason::HOT_SLOT, detail, hot_slot_remedy(hottest))
        }
        BalanceRemedy::NoRoom => (
            condition_reason::NO_ROOM,
            ", and the other shards have no capacity for its slots".to_owned(),
            "raise the memory limits, or add shards".to_owned(),
        ),
        BalanceRemedy::Round(_) if facts.settings.is_automatic => {
            (condition_reason::WAITING, next_round_text(health, facts), String::new())
        }
        BalanceRemedy::Round(_) => {
            let next = "set spec.balance.mode to Automatic to move slots";
            (condition_reason::REPORT_ONLY, String::new(), next.to_owned())
        }
    };
    Some(Unbalanced {
        reason: reason.to_owned(),
        advice: Advice::new(summary + &detail, next),
        shard: Some(shard.0.into()),
        slot,
    })
}

/// Returns the remedy to report, normally `computed`. To keep the status from flapping, a reported `HotSlot` or
/// `NoRoom` (both mean that moving slots cannot help) is kept while a stricter calculation, which demands a clear
/// gain from moving slots, still gives that remedy.
fn sticky_remedy(
    facts: &LoadFacts,
    computed: BalanceRemedy,
    last_condition: Option<&Condition>,
) -> BalanceRemedy {
    let reported = match last_condition.map(|c| c.reason.as_str()) {
        Some(condition_reason::HOT_SLOT) => BalanceRemedy::HotSlot,
        Some(condition_reason::NO_ROOM) => BalanceRemedy::NoRoom,
        _ => return computed,
    };
    if computed != reported && remedy_with_clear_gain(facts) == reported { reported } else { computed }
}

/// Returns the shards that exceeded the tolerance in at least one sample and have nearly as much load as the
/// busiest one.
fn busiest_shards(facts: &LoadFacts) -> Vec<Shard> {
    let loads = facts.load.by_shard(&facts.owners);
    let threshold = mul_div(loads.values().copied().max().unwrap_or(0), SIMILAR_PERCENT, 100);
    let is_above = |shard: &Shard| facts.load.samples_above(*shard, facts.settings.tolerance_percent) > 0;
    loads
        .into_iter()
        .filter(|(_, load)| *load >= threshold)
        .map(|(shard, _)| shard)
        .filter(is_above)
        .collect()
}

fn hot_slot_remedy(slot: u16) -> String {
    format!(
        "list its keys with CLUSTER GETKEYSINSLOT {slot} 10, and spread them across more key names or hash \
         tags, or give the nodes more resources"
    )
}

/// Returns the imbalance that `status.problems` lists.
fn listed_advice(status: &ValkeyClusterStatus) -> Option<Advice> {
    let listed = status.problems.iter().find(|listed| listed.reason == StatusReason::Unbalanced.as_str())?;
    Some(Advice::new(&listed.problem, &listed.next))
}

fn next_round_text(health: &Health<'_, '_>, facts: &LoadFacts) -> String {
    let text = "; rebalancing will start when no other operation is in progress";
    match newest_balance_record(health.view, health.plan).and_then(|record| record.reached_at) {
        Some(at) => format!("{text}, but not before {}", at.plus_ms(facts.settings.pause_ms()).time_of_day()),
        None => text.to_owned(),
    }
}

/// Returns a shard's slots that have at least half the load of its hottest slot, hottest first.
fn hottest_slots(facts: &LoadFacts, shard: Shard) -> Vec<u16> {
    let ranked = facts.owners.get(&shard).map_or_default(|slots| facts.load.weights.ranked(slots));
    let threshold = ranked.first().map_or(0, |(_, weight)| weight / 2);
    ranked.into_iter().take_while(|(_, weight)| *weight >= threshold).map(|(slot, _)| slot).collect()
}

fn unbalanced_condition(status: &ValkeyClusterStatus) -> Option<&Condition> {
    status.conditions.iter().find(|c| c.type_ == StatusReason::Unbalanced.as_str())
}

/// Returns the event for a rebalancing round that has started, completed or been proposed.
pub(super) fn rebalancing_event(health: &Health<'_, '_>, status: &ValkeyClusterStatus) -> Option<EventNote> {
    let is_proposed =
        |status| unbalanced_condition(status).is_some_and(|c| c.reason == condition_reason::REPORT_ONLY);
    let round = health.plan.balance_record.as_ref().filter(|record| record.purpose == LayoutPurpose::Load);
    let (reason, note) = match round {
        Some(record) if record.reached_at.is_none() => (
            event_reason::BALANCING_STARTED,
            format!("Moving {}", describe_round(health.load.as_ref()?, &record.layout)),
        ),
        Some(record)
            if balance_record(health.view).is_some_and(|planned| planned.layout != record.layout) =>
        {
            (
                event_reason::BALANCING_COMPLETED,
                "Rebalancing finished, but skipped slots that did not fit".to_owned(),
            )
        }
        Some(_) => (
            event_reason::BALANCING_COMPLETED,
            "Rebalancing finished; all planned slots have moved".to_owned(),
        ),
        None if is_proposed(status) && !is_proposed(health.previous) => {
            let facts = health.load.as_ref()?;
            (
                event_reason::BALANCING_PROPOSED,
                format!("Automatic mode would move {}", describe_round(facts, &round_layout(facts)?)),
            )
        }
        None => return None,
    };
    Some(EventNote { warning: false, reason: reason.to_owned(), note, pod: None })
}

fn describe_round(facts: &LoadFacts, layout: &Layout) -> String {
    let describe = |m: &SlotMove| match m.slots.len() {
        1 => format!("slot {} from shard {} to {}", m.slots, m.from, m.to),
        count => format!("{count} slots from shard {} to {}", m.from, m.to),
    };
    let moves = short_list(moves_between(&facts.owners, layout).iter().map(describe).collect());
    let percent = |layout: &Layout| {
        let busiest = facts.load.busiest(layout).map_or(0, |(_, load)| load);
        mul_div(100, busiest, facts.load.mean(layout.len()))
    };
    format!(
        "{moves}, which takes the busiest shard's {} from {}% to {}% of the mean",
        facts.settings.by,
        percent(&facts.owners),
        percent(layout)
    )
}
