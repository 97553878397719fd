//! Parses the test case lines for `spec.balance`, the measured load and `status.balance`.

use std::sync::Arc;

use valkey_cluster_core::model::balance::{
    BalanceRecord, BalanceSettings, Layout, LayoutPurpose, Load, LoadObservation, Measure, PerSlot,
    SAMPLES_PER_WINDOW, SizeObservation, covers_all_slots_once,
};
use valkey_cluster_core::model::valkey_config::SLOT_STATISTICS;
use valkey_cluster_core::model::{Observed, SLOTS, Shard, Slots, Snapshot};

use super::words::{ParseResult, parse, split_pair};

const DEFAULTS: BalanceSettings =
    BalanceSettings { by: Measure::Traffic, is_automatic: true, tolerance_percent: 25, window_ms: 300_000 };

/// Changes `spec.balance`. Nodes have slot statistics enabled, unless the case says otherwise.
pub(super) fn apply_balance(s: &mut Snapshot, word: &str) -> ParseResult {
    let settings = s.desired.balance.get_or_insert(DEFAULTS);
    match split_pair(word) {
        ("off", "") => (s.desired.balance, s.valkey.load) = (None, LoadObservation::default()),
        ("by", "CPU") => settings.by = Measure::Cpu,
        ("by", "Traffic") => settings.by = Measure::Traffic,
        ("by", "Memory") => settings.by = Measure::Memory,
        ("mode", mode @ ("Automatic" | "Report")) => settings.is_automatic = mode == "Automatic",
        ("tolerance", percent) => settings.tolerance_percent = parse(percent)?,
        ("window", seconds) => settings.window_ms = parse::<i64>(seconds)? * 1000,
        ("cpu", limit) => {
            let resources = serde_json::json!({ "limits": { "cpu": limit } });
            s.desired.template.resources = serde_json::from_value(resources).map_err(|e| e.to_string())?;
        }
        _ => return Err(format!("unknown word {word:?}")),
    }
    for observed in s.valkey.nodes.values_mut() {
        if let Observed::Reported(node) = observed {
            node.config.entry(SLOT_STATISTICS.to_owned()).or_insert_with(|| "yes".to_owned());
        }
    }
    Ok(())
}

/// Changes the measured load. Slots that the line does not mention keep their values.
pub(super) fn apply_load(s: &mut Snapshot, kind: &str, words: &[&str]) -> ParseResult {
    if let ("unknown", [ms]) = (kind, words) {
        s.valkey.load = LoadObservation { since: s.now.plus_ms(-parse::<i64>(ms)?), latest: None };
        return Ok(());
    }
    if matches!(kind, "bytes" | "keys") {
        apply_sizes(s, kind, words)?;
    }
    let (by, owners) = (s.desired.balance.ok_or("load requires spec.balance")?.by, owners(s));
    let none = PerSlot::default;
    let empty = || Load {
        by,
        weights: none(),
        overhead: 0,
        bytes: none(),
        keys: none(),
        owners: Layout::new(),
        looks: vec![],
    };
    let load = Arc::make_mut(s.valkey.load.latest.get_or_insert_with(|| Arc::new(empty())));
    match (kind, words) {
        ("weights", _) => {
            load.weights = with_slot_values(&load.weights, words)?;
            load.looks = vec![load.weights.by_shard(&owners); SAMPLES_PER_WINDOW];
            (load.by, load.owners) = (by, owners);
        }
        ("bytes", _) => load.bytes = with_slot_values(&load.bytes, words)?,
        ("keys", _) => load.keys = with_slot_values(&load.keys, words)?,
        // Keeps only the first `count` load samples.
        ("looks", [count]) => load.looks.truncate(parse(count)?),
        // Gives every shard the mean load in the first `count` samples.
        ("calm", [count]) => {
            let mean = load.mean(load.owners.len());
            let samples = load.looks.iter_mut().take(parse(count)?);
            samples.flat_map(|sample| sample.values_mut()).for_each(|shard_load| *shard_load = mean);
        }
        _ => return Err("unknown line".to_owned()),
    }
    Ok(())
}

/// Changes the measured slot sizes. By default, all slots on a node have the same size.
pub(super) fn apply_sizes(s: &mut Snapshot, kind: &str, words: &[&str]) -> ParseResult {
    let sizes = Arc::make_mut(&mut s.valkey.sizes.latest);
    match (kind, words) {
        ("bytes", _) => sizes.bytes = with_slot_values(&sizes.bytes, words)?,
        ("keys", _) => sizes.keys = with_slot_values(&sizes.keys, words)?,
        ("unknown", [ms]) => {
            let incomplete_since = Some(s.now.plus_ms(-parse::<i64>(ms)?));
            s.valkey.sizes = SizeObservation { incomplete_since, ..SizeObservation::default() };
        }
        _ => return Err("unknown line".to_owned()),
    }
    Ok(())
}

/// Returns the slots that each shard currently owns.
fn owners(s: &Snapshot) -> Layout {
    let pods = s.kubernetes.pods.values();
    let owned =
        pods.filter_map(|pod| Some((pod.shard, s.valkey.nodes.get(&pod.uid)?.reported()?.slots().clone())));
    owned.filter(|(_, slots)| !slots.is_empty()).collect()
}

/// Applies words of the form `<slots>=<value per slot>`.
fn with_slot_values(base: &PerSlot, words: &[&str]) -> Result<PerSlot, String> {
    let mut values: Vec<(u16, u64)> = (0..SLOTS).map(|slot| (slot, base.of(slot))).collect();
    for (slot_list, value) in words.iter().map(|word| split_pair(word)) {
        let value: u64 = parse(value)?;
        values.extend(slots(slot_list)?.iter().map(|slot| (slot, value)));
    }
    Ok(values.into_iter().collect())
}

fn slots(text: &str) -> Result<Slots, String> {
    text.replace(',', " ").parse()
}

/// Sets `status.balance`.
pub(super) fn apply_layout(s: &mut Snapshot, purpose: &str, words: &[&str]) -> ParseResult {
    let purpose = match purpose {
        "Load" => LayoutPurpose::Load,
        "Scaling" => LayoutPurpose::Scaling,
        _ => return Err("expected Load or Scaling".to_owned()),
    };
    let (mut layout, mut reached_at) = (Layout::new(), None);
    for (shard, word) in (0..=u16::MAX).map(Shard).zip(words) {
        match split_pair(word) {
            ("reached", ms) => reached_at = Some(s.now.plus_ms(-parse::<i64>(ms)?)),
            _ => drop(layout.insert(shard, slots(word)?)),
        }
    }
    if !covers_all_slots_once(&layout) {
        return Err("the layout must give each slot exactly one owner".to_owned());
    }
    let planned_at = reached_at.unwrap_or(s.now).plus_ms(-5000);
    s.recorded.balance = Some(BalanceRecord { layout, purpose, planned_at, reached_at });
    Ok(())
}
