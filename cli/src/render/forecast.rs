//! Renders the forecast of a change.

use super::text::{Entry, format_bytes, format_count, render_entries};
use super::{Style, Tone};
use crate::forecast::Forecast;

/// Returns the lines that `kubectl valkey plan NAME --set …` prints.
pub fn render_forecast(cost: &Forecast, style: &Style) -> Vec<String> {
    let refused = cost.refused.iter().map(|refusal| Entry::new(Tone::Bad, "Refused", refusal.as_str()));
    let notes = cost.notes.iter().map(|note| Entry::new(Tone::Busy, "Note", note.as_str()));
    let remarks =
        notes.chain(cost.unchecked.iter().map(|what| Entry::new(Tone::Faint, "Unchecked", what.as_str())));
    if cost.creates {
        let pods = Entry::new(Tone::Busy, "Pods", format!("{} created for a new cluster", cost.added));
        return render_entries(style, &[pods].into_iter().chain(refused).chain(remarks).collect::<Vec<_>>());
    }
    if cost.live.is_empty() && cost.replacing.is_empty() {
        let same = cost
            .refused
            .is_empty()
            .then(|| Entry::new(Tone::Good, "Live", "nothing: the spec stays the same"));
        return render_entries(style, &refused.chain(same).collect::<Vec<_>>());
    }
    let costs = |costs: bool| if costs { Tone::Busy } else { Tone::Good };
    let live = if cost.live.is_empty() { "nothing".to_owned() } else { cost.live.join(", ") };
    let mut all = vec![
        Entry::new(Tone::Good, "Live", live),
        Entry::new(costs(cost.replaced > 0), "Pods", describe_pods(cost)),
        Entry::new(costs(cost.slots > 0), "Slots", describe_slots(cost)),
        if cost.drops_keys {
            Entry::new(Tone::Bad, "Keys", "all deleted (spec.purgeKeysOnRebalance is true)")
        } else {
            Entry::new(Tone::Good, "Keys", "none deleted")
        },
    ];
    all.extend(refused.chain(remarks));
    render_entries(style, &all)
}

fn describe_pods(cost: &Forecast) -> String {
    let mut parts = Vec::new();
    if cost.replaced > 0 {
        let at_once = format_count(cost.at_once.into(), "shard");
        let why = cost.replacing.join(", ");
        parts.push(format!("{} replaced for {why}, {at_once} at a time", cost.replaced));
    }
    parts.extend((cost.resized > 0).then(|| format!("{} resized in place", cost.resized)));
    parts.extend((cost.added > 0).then(|| format!("{} added", cost.added)));
    parts.extend((cost.removed > 0).then(|| format!("{} removed", cost.removed)));
    if parts.is_empty() { format!("all {} kept", cost.kept) } else { parts.join("; ") }
}

fn describe_slots(cost: &Forecast) -> String {
    if cost.slots == 0 {
        return "none move".to_owned();
    }
    let amount = match cost.bytes {
        Some((moved, all)) => format!(", about {} of {}", format_bytes(moved), format_bytes(all)),
        None if cost.drops_keys => ", without keys".to_owned(),
        None => String::new(),
    };
    format!("{} of 16384 move{amount}", cost.slots)
}
