//! The level of detail for node metrics.

/// Selects which metric families are exported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// Only the metrics that dashboards and alerts need.
    Basic,
    /// Every `redis_exporter` family available from `INFO` and `CLUSTER INFO`, including per-command
    /// metrics.
    All,
}

impl Detail {
    /// Returns the `INFO` sections to request. `everything` takes 1.5 to 2.5 times as long as the basic
    /// sections (measured on Valkey 8.0.1 and 9.1.2).
    pub fn sections(self) -> &'static [&'static str] {
        match self {
            Self::Basic => &[
                "server",
                "clients",
                "memory",
                "persistence",
                "stats",
                "replication",
                "cpu",
                "errorstats",
                "keyspace",
            ],
            Self::All => &["everything"],
        }
    }
}
