//! The test matrix for `changes_when_full`. Every pair of parameter values appears in at least one row.

use std::fmt;

use self::Change::{Drain, FirstReplica, KilledPrimary, PartitionedWorker, Restart, ScaleIn, ScaleOut};
use self::Usage::{Cache, Store};
use crate::harness::load::bulk_data::Values::{self, Hashes, Strings};

/// The planned change or fault under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Restart,
    Drain,
    FirstReplica,
    ScaleOut,
    ScaleIn,
    KilledPrimary,
    PartitionedWorker,
}

impl Change {
    /// Whether this is a planned change, which must keep every acknowledged write.
    pub(super) fn is_planned(self) -> bool {
        !matches!(self, KilledPrimary | PartitionedWorker)
    }
}

/// What the application uses the cluster for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// Filled to `maxmemory`, with eviction.
    Cache,
    /// Filled to 90 % of `maxmemory`, without eviction.
    Store,
}

/// One combination of test parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) change: Change,
    /// The memory limit of each Pod.
    pub(super) limit: &'static str,
    pub(super) values: Values,
    pub(super) usage: Usage,
    /// The version of Valkey.
    pub(super) version: &'static str,
}

const MI_128: &str = "128Mi";
const GI_1: &str = "1Gi";
const SMALL_VALUES: Values = Strings(100);
const MEDIUM_VALUES: Values = Strings(12_000);
const LARGE_VALUES: Values = Strings(1_000_000);
const V8_0: &str = "8.0.1";
const V8_1: &str = "8.1.1";
const V9_1: &str = "9.1.2";

/// Pairing seven changes with four kinds of values takes 28 rows. To save time, the 1Gi limit appears only once per
/// change. It also appears only once with small values and once with hashes, because those are slowest to write.
pub(super) const PAIRWISE_ROWS: [Row; 28] = [
    row(Restart, MI_128, SMALL_VALUES, Cache, V9_1),
    row(Restart, GI_1, MEDIUM_VALUES, Store, V8_1),
    row(Restart, MI_128, LARGE_VALUES, Cache, V8_0),
    row(Restart, MI_128, Hashes, Store, V8_0),
    row(Drain, MI_128, SMALL_VALUES, Store, V8_1),
    row(Drain, MI_128, MEDIUM_VALUES, Store, V8_1),
    row(Drain, GI_1, LARGE_VALUES, Cache, V8_0),
    row(Drain, MI_128, Hashes, Cache, V9_1),
    row(FirstReplica, GI_1, SMALL_VALUES, Cache, V9_1),
    row(FirstReplica, MI_128, MEDIUM_VALUES, Cache, V9_1),
    row(FirstReplica, MI_128, LARGE_VALUES, Store, V8_1),
    row(FirstReplica, MI_128, Hashes, Store, V8_0),
    row(ScaleOut, MI_128, SMALL_VALUES, Store, V9_1),
    row(ScaleOut, GI_1, MEDIUM_VALUES, Store, V8_0),
    row(ScaleOut, MI_128, LARGE_VALUES, Cache, V8_0),
    row(ScaleOut, MI_128, Hashes, Cache, V8_1),
    row(ScaleIn, MI_128, SMALL_VALUES, Store, V8_0),
    row(ScaleIn, MI_128, MEDIUM_VALUES, Cache, V9_1),
    row(ScaleIn, GI_1, LARGE_VALUES, Cache, V8_1),
    row(ScaleIn, MI_128, Hashes, Store, V9_1),
    row(KilledPrimary, MI_128, SMALL_VALUES, Store, V8_0),
    row(KilledPrimary, MI_128, MEDIUM_VALUES, Store, V8_1),
    row(KilledPrimary, MI_128, LARGE_VALUES, Cache, V8_1),
    row(KilledPrimary, GI_1, Hashes, Cache, V9_1),
    row(PartitionedWorker, MI_128, SMALL_VALUES, Cache, V8_1),
    row(PartitionedWorker, GI_1, MEDIUM_VALUES, Store, V8_0),
    row(PartitionedWorker, MI_128, LARGE_VALUES, Cache, V9_1),
    row(PartitionedWorker, MI_128, Hashes, Store, V9_1),
];

/// The rows that CI runs: a planned failover, a slot migration and a fault, each on a different
/// version.
pub(super) const CI_ROWS: [Row; 3] = [
    row(Restart, MI_128, Hashes, Store, V8_0),
    row(ScaleOut, MI_128, SMALL_VALUES, Store, V9_1),
    row(KilledPrimary, MI_128, LARGE_VALUES, Cache, V8_1),
];

/// A node with more than 4 GB of data. During the restart, the primary, the replica and a replacement all
/// hold that data at once.
pub(super) const HUGE_NODE_ROW: Row = row(Restart, "7Gi", MEDIUM_VALUES, Store, V9_1);

const fn row(
    change: Change,
    limit: &'static str,
    values: Values,
    usage: Usage,
    version: &'static str,
) -> Row {
    Row { change, limit, values, usage, version }
}

impl Row {
    /// Returns the parts of the row's name, one per parameter.
    fn name_parts(&self) -> [String; 5] {
        let change = match self.change {
            Restart => "restart",
            Drain => "drain",
            FirstReplica => "first-replica",
            ScaleOut => "scale-out",
            ScaleIn => "scale-in",
            KilledPrimary => "killed-primary",
            PartitionedWorker => "cut-worker",
        };
        let values = match self.values {
            Strings(bytes @ 1_000_000..) => format!("{}MB", bytes / 1_000_000),
            Strings(bytes @ 1000..) => format!("{}kB", bytes / 1000),
            Strings(bytes) => format!("{bytes}B"),
            Hashes => "hashes".to_owned(),
        };
        let usage = match self.usage {
            Cache => "cache",
            Store => "store",
        };
        let minor_version =
            self.version.rsplit_once('.').map_or(self.version, |(minor_version, _)| minor_version);
        [change, self.limit, &values, usage, minor_version].map(str::to_owned)
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name_parts().join("-"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn rows_cover_all_parameter_pairs() {
        let choices = [7, 2, 4, 2, 3];
        let rows = PAIRWISE_ROWS.map(|row| row.name_parts());
        for first in 0..choices.len() {
            let distinct: BTreeSet<_> = rows.iter().map(|row| &row[first]).collect();
            assert_eq!(distinct.len(), choices[first], "{distinct:?}");
            for second in 0..first {
                let pairs: BTreeSet<_> = rows.iter().map(|row| (&row[first], &row[second])).collect();
                assert_eq!(pairs.len(), choices[first] * choices[second], "{pairs:?}");
            }
        }
    }

    #[test]
    fn quick_rows_are_in_matrix() {
        assert!(CI_ROWS.iter().all(|row| PAIRWISE_ROWS.contains(row)));
    }
}
