//! Renders the shard and slot load that the plugin sampled itself, along with the verdict from the
//! status.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use valkey_cluster_core::api::balance::MeasureSpec;
use valkey_cluster_core::api::{StatusReason, ValkeyCluster};
use valkey_cluster_core::model::Shard;
use valkey_cluster_core::model::balance::Measure;

use super::load::{format_measure, list_keys_command};
use super::table::{Cell, render_table};
use super::text::{Entry, render_entries};
use super::{Style, Tone};
use crate::activity::SAMPLE_INTERVAL;
use crate::slot_sample::SlotLoad;

/// Maximum number of slots to list.
const MAX_LISTED: usize = 10;

/// Returns the lines that `kubectl valkey top NAME --slots` prints when the operator's measurements are
/// unavailable.
pub fn render_sample(cluster: &ValkeyCluster, slots: &[SlotLoad], style: &Style) -> Vec<String> {
    let mut by_shard: BTreeMap<Shard, Vec<SlotLoad>> = BTreeMap::new();
    for load in slots {
        by_shard.entry(load.shard).or_default().push(*load);
    }
    let shards: Vec<_> = by_shard
        .iter()
        .map(|(shard, loads)| load_row([shard.to_string(), loads.len().to_string()], loads))
        .collect();
    let mut lines = render_table(style, &["SHARD", "SLOTS", "CPU", "TRAFFIC", "KEYS"], &shards);

    let source = format!(
        "a {} s sample from the primaries; with spec.balance, the operator measures over a longer window",
        SAMPLE_INTERVAL.as_secs()
    );
    let mut entries = vec![Entry::new(Tone::Faint, "Source", source)];
    entries.extend(cluster.spec.balance.map(|_| verdict_entry(cluster)));
    lines.push(String::new());
    lines.extend(render_entries(style, &entries));
    let hottest = hottest_slots(cluster, slots, style);
    lines.extend((!hottest.is_empty()).then(String::new).into_iter().chain(hottest));
    lines
}

/// Returns the table of the hottest slots and the command that lists their keys, or nothing if no slot has load.
pub(super) fn hottest_slots(cluster: &ValkeyCluster, slots: &[SlotLoad], style: &Style) -> Vec<String> {
    let weight = |load: &SlotLoad| match cluster.spec.balance.map(|balance| balance.by) {
        Some(MeasureSpec::Traffic) => load.traffic,
        Some(MeasureSpec::Memory) => load.keys,
        Some(MeasureSpec::Cpu) | None => load.cpu,
    };
    let mut hottest: Vec<&SlotLoad> = slots.iter().filter(|load| weight(load) > 0).collect();
    hottest.sort_by_key(|load| Reverse(weight(load)));
    let Some(first) = hottest.first() else { return Vec::new() };
    let row = |load: &&SlotLoad| load_row([load.slot.to_string(), load.shard.to_string()], &[**load]);
    let rows: Vec<_> = hottest.iter().take(MAX_LISTED).map(row).collect();
    let keys = Entry::new(Tone::Plain, "Keys", list_keys_command(cluster, first.shard, first.slot));
    [render_table(style, &["SLOT", "SHARD", "CPU", "TRAFFIC", "KEYS"], &rows), render_entries(style, &[keys])]
        .concat()
}

fn load_row(leading_cells: [String; 2], loads: &[SlotLoad]) -> Vec<Cell> {
    let sum = |metric: fn(&SlotLoad) -> u64| loads.iter().map(metric).fold(0, u64::saturating_add);
    let figures = [
        format_measure(Measure::Cpu, sum(|load| load.cpu)),
        format_measure(Measure::Traffic, sum(|load| load.traffic)),
        sum(|load| load.keys).to_string(),
    ];
    leading_cells.into_iter().chain(figures).map(Cell::from).collect()
}

fn verdict_entry(cluster: &ValkeyCluster) -> Entry {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    match conditions.find(|c| c.type_ == StatusReason::Unbalanced.as_str() && c.status == "True") {
        Some(condition) => Entry::new(Tone::Busy, "Verdict", condition.message.as_str()),
        None => Entry::new(Tone::Good, "Verdict", "the operator reports no imbalance"),
    }
}
