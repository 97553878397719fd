//! Renders a cluster's load per shard, its hottest slots, and the operator's rebalancing verdict.

use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::balance::LayoutPurpose;

use valkey_cluster_core::model::balance::{Layout, LoadFacts, Measure, SAMPLES_PER_WINDOW, mul_div};
use valkey_cluster_core::model::{Moment, Shard, Slots};
use valkey_cluster_core::plan::algorithms::balance::{BalanceRemedy, Imbalance, imbalance, round_layout};
use valkey_cluster_core::plan::algorithms::slot_moves::{SlotMove, moves_between};

use super::table::{Cell, render_table};
use super::text::{Entry, format_age, format_bytes, format_count, format_duration, render_entries};
use super::{Style, Tone};
use crate::layouts::{recorded_layout, slots_by_shard};

/// Maximum number of slots or moves to list.
const MAX_LISTED: usize = 10;
/// Label of the line that says whether the load is balanced.
const VERDICT_LABEL: &str = "Verdict";

/// Returns the lines that `kubectl valkey top NAME --slots` prints.
pub fn render_load(cluster: &ValkeyCluster, facts: &LoadFacts, style: &Style) -> Vec<String> {
    let unit = match facts.load.by {
        Measure::Cpu => "CPU",
        Measure::Traffic => "TRAFFIC",
        Measure::Memory => "DATA",
    };
    let mut lines = render_table(style, &["SHARD", "SLOTS", unit, "OF MEAN"], &shard_rows(facts));
    let slots = slot_rows(facts);
    if !slots.is_empty() {
        lines.push(String::new());
        lines.extend(render_table(style, &["SLOT", "SHARD", unit, "OF MEAN", "KEYS", "SIZE"], &slots));
    }
    lines.push(String::new());
    let verdict = render_moving_slots(cluster, style);
    lines.extend(verdict.unwrap_or_else(|| render_entries(style, &verdict_entries(cluster, facts, style))));
    lines
}

/// Renders the progress while slots are moving to the layout in `status.balance`; `None` at other times. Works without
/// load data, which the operator does not report during a slot migration.
pub fn render_moving_slots(cluster: &ValkeyCluster, style: &Style) -> Option<Vec<String>> {
    let record = cluster.status.as_ref()?.balance.as_ref().filter(|record| record.reached_at.is_none())?;
    let moves = moves_between(&slots_by_shard(cluster), &recorded_layout(cluster)?);
    let activity = match record.planned_for {
        LayoutPurpose::Load => "rebalancing",
        LayoutPurpose::Scaling => "scaling",
    };
    let message = format!(
        "{activity} has been under way for {}, with {} left to move",
        format_age(record.planned_at.0, style.now),
        format_count(moves.iter().map(|m| m.slots.len()).sum::<u16>(), "slot")
    );
    let mut entries = vec![Entry::new(Tone::Busy, VERDICT_LABEL, message)];
    entries.extend(move_entries(&moves, describe_move));
    Some(render_entries(style, &entries))
}

/// Returns a row per shard. Highlights a load that exceeds the tolerance and is at least `facts.floor`, the lowest load
/// that triggers rebalancing.
fn shard_rows(facts: &LoadFacts) -> Vec<Vec<Cell>> {
    let row = |(shard, slots): (&Shard, &Slots)| {
        let load = facts.load.of_shard(slots);
        let tone =
            if is_above_tolerance(facts, load) && load >= facts.floor { Tone::Bad } else { Tone::Plain };
        vec![
            shard.to_string().into(),
            slots.len().to_string().into(),
            format_load(facts, load).into(),
            Cell::new(tone, format_share(facts, load)),
        ]
    };
    facts.owners.iter().map(row).collect()
}

/// Returns a row for each of the hottest slots, the hottest first.
fn slot_rows(facts: &LoadFacts) -> Vec<Vec<Cell>> {
    let row = |(slot, load): (u16, u64)| {
        let owner = facts.owners.iter().find(|(_, slots)| slots.contains(slot));
        vec![
            slot.to_string().into(),
            owner.map_or_default(|(shard, _)| shard.to_string()).into(),
            format_load(facts, load).into(),
            format_share(facts, load).into(),
            facts.load.keys.of(slot).to_string().into(),
            format_bytes(facts.load.bytes.of(slot)).into(),
        ]
    };
    let ranked = facts.load.weights.ranked(&Slots::all());
    ranked.into_iter().take(MAX_LISTED).filter(|(_, load)| *load > 0).map(row).collect()
}

/// Returns the entries that say whether the load is balanced and, if not, what would fix it.
fn verdict_entries(cluster: &ValkeyCluster, facts: &LoadFacts, style: &Style) -> Vec<Entry> {
    let Some(Imbalance { shard, remedy }) = imbalance(facts) else { return no_imbalance_entries(facts) };
    let excess = describe_excess(facts, shard);
    let problem_entry = |label, message: String| Entry::new(Tone::Bad, label, message);
    match remedy {
        BalanceRemedy::Round(layout) => {
            let mut entries = vec![Entry::new(Tone::Busy, VERDICT_LABEL, format!("unbalanced: {excess}"))];
            entries.extend(round_entries(facts, &layout));
            entries.push(round_action(cluster, facts, style));
            entries
        }
        BalanceRemedy::NoRoom => vec![
            problem_entry(
                VERDICT_LABEL,
                format!(
                    "no capacity: {excess}, and the other shards do not have enough memory for its slots"
                ),
            ),
            problem_entry("Action", "raise the memory limits, or add shards".to_owned()),
        ],
        BalanceRemedy::HotSlot => {
            let ranked = facts.owners.get(&shard).map(|slots| facts.load.weights.ranked(slots));
            let slot = ranked.and_then(|ranked| ranked.first().map(|(slot, _)| *slot)).unwrap_or_default();
            vec![
                problem_entry(
                    VERDICT_LABEL,
                    format!(
                        "hot slot: {excess}, and moving slots would not help because slot {slot} is {}",
                        facts.load.by.overload_phrase()
                    ),
                ),
                problem_entry(
                    "Action",
                    format!(
                        "spread the data in slot {slot} across more keys or hash tags, or give the nodes \
                         more resources; to list its keys: {}",
                        list_keys_command(cluster, shard, slot)
                    ),
                ),
            ]
        }
    }
}

pub(super) fn list_keys_command(cluster: &ValkeyCluster, shard: Shard, slot: u16) -> String {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    format!("kubectl valkey cli {name} -n {namespace} --shard {shard} -- cluster getkeysinslot {slot} 10")
}

/// Returns the entries that explain why the operator reports no imbalance.
fn no_imbalance_entries(facts: &LoadFacts) -> Vec<Entry> {
    let verdict = |tone, message: String| vec![Entry::new(tone, VERDICT_LABEL, message)];
    let Some((shard, load)) = facts.load.busiest(&facts.owners).filter(|_| facts.is_current()) else {
        let interval = format_duration(facts.settings.sample_interval_ms() / 1000);
        return verdict(
            Tone::Busy,
            format!(
                "none yet: these figures predate a failover, slot migration or failed sample; the operator \
                 samples every {interval}"
            ),
        );
    };
    if !is_above_tolerance(facts, load) {
        let tolerance = facts.settings.tolerance_percent;
        return verdict(Tone::Good, format!("balanced: no shard is more than {tolerance}% above the mean"));
    }
    let excess = describe_excess(facts, shard);
    if load < facts.floor {
        let floor = format_load(facts, facts.floor);
        return verdict(Tone::Good, format!("low load: {excess}, but rebalancing only starts at {floor}"));
    }
    let sample_count = facts.load.samples_above(shard, facts.settings.tolerance_percent);
    let mut entries = verdict(
        Tone::Busy,
        format!(
            "watching: {excess}; it exceeded the tolerance in {sample_count} of the {SAMPLES_PER_WINDOW} samples required to \
             rebalance"
        ),
    );
    entries.extend(round_layout(facts).iter().flat_map(|layout| round_entries(facts, layout)));
    entries
}

/// Describes the improvement and the slot moves if the cluster were rebalanced to this layout.
fn round_entries(facts: &LoadFacts, layout: &Layout) -> Vec<Entry> {
    let busiest = |layout| format_share(facts, facts.load.busiest(layout).map_or(0, |(_, load)| load));
    let moves = moves_between(&facts.owners, layout);
    let gain = format!(
        "would take the busiest shard from {} to {} of the mean, and move {} with about {}",
        busiest(&facts.owners),
        busiest(layout),
        format_count(moves.iter().map(|m| m.slots.len()).sum::<u16>(), "slot"),
        format_bytes(moves.iter().map(|m| facts.load.bytes.sum(&m.slots)).sum())
    );
    let with_size = |m: &SlotMove| {
        let keys = format_count(usize::try_from(facts.load.keys.sum(&m.slots)).unwrap_or(usize::MAX), "key");
        format!("{}: {keys}, about {}", describe_move(m), format_bytes(facts.load.bytes.sum(&m.slots)))
    };
    [Entry::new(Tone::Busy, "Round", gain)].into_iter().chain(move_entries(&moves, with_size)).collect()
}

/// Explains what a proposed rebalancing round is waiting for.
fn round_action(cluster: &ValkeyCluster, facts: &LoadFacts, style: &Style) -> Entry {
    if !facts.settings.is_automatic {
        return Entry::new(Tone::Busy, "Action", "set spec.balance.mode to Automatic to apply these moves");
    }
    let reached_at = cluster.status.as_ref().and_then(|status| status.balance.as_ref()?.reached_at.as_ref());
    let start = reached_at.map(|at| Moment(at.0.as_millisecond()).plus_ms(facts.settings.pause_ms()));
    let when = match start.filter(|start| start.0 > style.now.as_millisecond()) {
        Some(start) => format!("at {}, after the cooldown from the last move", start.time_of_day()),
        None => "as soon as no other operation is running".to_owned(),
    };
    Entry::new(Tone::Good, "Action", format!("none, the operator will rebalance {when}"))
}

fn move_entries(moves: &[SlotMove], describe: impl Fn(&SlotMove) -> String) -> Vec<Entry> {
    let rest = (moves.len() > MAX_LISTED).then(|| format!("and {} more", moves.len() - MAX_LISTED));
    let messages = moves.iter().take(MAX_LISTED).map(describe).chain(rest);
    messages.map(|message| Entry::new(Tone::Busy, "Moves", message)).collect()
}

fn describe_move(SlotMove { from, to, slots }: &SlotMove) -> String {
    let slot_text = match slots.len() {
        1 => format!("slot {slots}"),
        count => format!("{count} slots"),
    };
    format!("{slot_text} from shard {from} to {to}")
}

/// Describes a shard's load as a percentage of the mean.
fn describe_excess(facts: &LoadFacts, shard: Shard) -> String {
    let load = facts.owners.get(&shard).map_or(0, |slots| facts.load.of_shard(slots));
    format!("the {} of shard {shard} is {} of the mean", facts.load.by, format_share(facts, load))
}

fn is_above_tolerance(facts: &LoadFacts, load: u64) -> bool {
    load > mul_div(
        facts.load.mean(facts.owners.len()),
        100 + u64::from(facts.settings.tolerance_percent),
        100,
    )
}

/// Formats a load as a percentage of the mean shard load.
fn format_share(facts: &LoadFacts, load: u64) -> String {
    let mean = facts.load.mean(facts.owners.len());
    match mul_div(100, load, mean) {
        _ if mean == 0 => "-".to_owned(),
        0 if load > 0 => "<1%".to_owned(),
        percent => format!("{percent}%"),
    }
}

/// Formats a load with its unit. CPU is shown in millicores, as in Kubernetes.
fn format_load(facts: &LoadFacts, load: u64) -> String {
    format_measure(facts.load.by, load)
}

/// Formats a load that is given in CPU nanoseconds per second, bytes per second, or bytes, depending on
/// `by`.
pub(super) fn format_measure(by: Measure, load: u64) -> String {
    match by {
        Measure::Cpu if (1..1_000_000).contains(&load) => "<1m".to_owned(),
        Measure::Cpu => format!("{}m", load / 1_000_000),
        Measure::Traffic => format!("{}/s", format_bytes(load)),
        Measure::Memory => format_bytes(load),
    }
}
