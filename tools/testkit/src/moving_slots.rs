//! Four-shard fixtures at different stages of scaling, for the status and metrics tests.

use valkey_cluster_core::model::{Moment, Slots, Snapshot};

use crate::defaults::START;
use crate::plan_world;

/// Bytes in each slot.
pub const SLOT_BYTES: u64 = 192 * 1024;

/// The start of a scale-out: three shards own all slots, and the fourth owns none yet.
pub const SCALE_OUT_START: [&str; 4] = ["0-5460", "5461-10921", "10922-16383", ""];
/// Halfway through a scale-out: the fourth shard owns half of its share.
pub const SCALE_OUT_HALFWAY: [&str; 4] = ["1365-5460", "6144-10921", "10922-16383", "0-1364,5461-6143"];
/// The start of a scale-in: four balanced shards.
pub const SCALE_IN_START: [&str; 4] = ["0-4095", "4096-8191", "8192-12287", "12288-16383"];
/// Halfway through a scale-in: the fourth shard has given away half of its slots.
pub const SCALE_IN_HALFWAY: [&str; 4] =
    ["0-4095,12288-13652", "4096-8191,13653-14335", "8192-12287", "14336-16383"];

/// Returns a snapshot of four healthy shards that own these slots, `ms` milliseconds after the start.
/// `extra_lines` are applied on top, in the [`plan_world`] format.
pub fn world(owners: [&str; 4], extra_lines: &[&str], ms: i64) -> Snapshot {
    let mut lines = vec!["cluster 4x1 healthy".to_owned()];
    for (shard, slots) in owners.iter().enumerate() {
        let count = slots.replace(',', " ").parse::<Slots>().unwrap().len();
        lines.push(format!("node {shard}-0 primary={slots} data={}", SLOT_BYTES * u64::from(count)));
    }
    lines.extend(extra_lines.iter().map(|line| (*line).to_owned()));
    lines.push("known".to_owned());
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let mut s = plan_world::parse_world(&lines).unwrap();
    s.now = Moment(START + ms);
    s
}
