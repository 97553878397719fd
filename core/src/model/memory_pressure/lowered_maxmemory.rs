//! A temporarily lowered `maxmemory`, the last remedy for memory pressure.
//!
//! The usual value is recorded on the node itself, by the same `CONFIG SET` that lowers it. That needs no API
//! server, tells the next operator what to restore, and lets the journal see both values at the same instant.

use std::collections::BTreeMap;

use super::PressureLevels;
use crate::model::setting_values::parse_bytes;
use crate::model::valkey_config::{MAXMEMORY, MAXMEMORY_RECORD};

/// Valkey's default for [`MAXMEMORY_RECORD`].
pub const NO_RECORD: &str = "67108864";
/// The low bits of a record hold the usual `maxmemory`, and the others hold [`RECORD_TAG`].
const VALUE_BITS: u32 = 48;
/// Distinguishes a record from any size that a user would configure.
const RECORD_TAG: u64 = 0x564b;

/// `maxmemory` is lowered in steps of an eighth.
const ALL_EIGHTHS: u64 = 8;
/// At least a quarter remains.
const FEWEST_EIGHTHS: u64 = 2;

/// A node's `maxmemory`, in bytes. 0 means no limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Maxmemory {
    /// The value in effect.
    pub current: u64,
    /// The value without memory pressure.
    pub usual: u64,
}

impl Maxmemory {
    /// Parses a node's settings. Returns `None` if they do not include `maxmemory`.
    pub fn in_settings(config: &BTreeMap<String, String>) -> Option<Self> {
        let current = parse_bytes(config.get(MAXMEMORY)?)?;
        Some(Self { current, usual: recorded_maxmemory(config).unwrap_or(current) })
    }

    /// Returns the settings that apply and record this value. They must be set in one command.
    pub fn settings(self) -> BTreeMap<String, String> {
        let record = if self.is_lowered() {
            (RECORD_TAG << VALUE_BITS | self.usual).to_string()
        } else {
            NO_RECORD.to_owned()
        };
        [(MAXMEMORY.to_owned(), self.current.to_string()), (MAXMEMORY_RECORD.to_owned(), record)].into()
    }

    /// Whether the value in effect is not the usual one.
    pub fn is_lowered(self) -> bool {
        self.current != self.usual
    }

    /// Returns the usual value.
    #[must_use]
    pub fn restored(self) -> Self {
        Self { current: self.usual, ..self }
    }

    /// Returns the value for a node that holds this many bytes of resident memory. It falls from the usual value at
    /// the `urgent` level to a quarter at the `critical` level.
    ///
    /// It does not depend on the allocated memory, because evicting scattered keys frees few pages: each eviction
    /// would then call for the next.
    #[must_use]
    pub fn for_resident(self, held: u64, levels: &PressureLevels) -> Self {
        let Some(excess) = held.checked_sub(levels.urgent) else { return self.restored() };
        let bytes_per_step = ((levels.critical - levels.urgent) / (ALL_EIGHTHS - FEWEST_EIGHTHS - 1)).max(1);
        let eighths = (ALL_EIGHTHS - 1).saturating_sub(excess / bytes_per_step).max(FEWEST_EIGHTHS);
        let whole = if self.usual == 0 { levels.limit } else { self.usual };
        Self { current: whole.div_ceil(ALL_EIGHTHS) * eighths, ..self }
    }

    /// Returns the bytes that the node may allocate: `u64::MAX` without a limit.
    pub fn room(self) -> u64 {
        if self.current == 0 { u64::MAX } else { self.current }
    }
}

/// Returns the usual `maxmemory` in bytes if the operator has recorded it in these settings to lower it.
pub fn recorded_maxmemory(config: &BTreeMap<String, String>) -> Option<u64> {
    let record: u64 = config.get(MAXMEMORY_RECORD)?.parse().ok()?;
    (record >> VALUE_BITS == RECORD_TAG).then_some(record & ((1 << VALUE_BITS) - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_round_trip() {
        for (current, usual) in [(100, 800), (800, 800), (100, 0), (0, 0), (1 << 40, 1 << 42)] {
            let value = Maxmemory { current, usual };
            assert_eq!(Maxmemory::in_settings(&value.settings()), Some(value));
        }
    }

    #[test]
    fn users_sizes_are_not_records() {
        for size in [0, 64 << 20, 1 << 62, i64::MAX] {
            assert_eq!(recorded_maxmemory(&[(MAXMEMORY_RECORD.to_owned(), size.to_string())].into()), None);
        }
    }

    #[test]
    fn falls_steadily_to_a_quarter() {
        let (levels, usual) = (PressureLevels::new(1 << 30, 0), Maxmemory { current: 800, usual: 800 });
        let value_at = |held| usual.for_resident(held, &levels).current;
        assert_eq!(
            [levels.urgent - 1, levels.urgent, levels.critical, u64::MAX].map(value_at),
            [800, 700, 200, 200]
        );
        assert!((0..1 << 10).rev().map(|mib| value_at(mib << 20)).is_sorted());
        let unlimited = Maxmemory { current: 0, usual: 0 };
        assert_eq!(unlimited.for_resident(u64::MAX, &levels).current, 1 << 28);
    }
}
