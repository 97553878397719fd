//! The write checker: writes to every shard of a Valkey cluster, then reports which acknowledged writes
//! were lost.
//!
//! It writes counters under its own keys, reads them back and removes them; it changes nothing else
//! in the cluster. A *lane* is one sequence of writes to one key:
//!
//! * *Plain* lanes do their own routing, with short timeouts and no hidden retries. All [`Limits`]
//!   apply to them.
//! * *Client* lanes use a client library and show what an application sees. Only their lost writes
//!   count towards the limits.
//!
//! ```no_run
//! # async fn scenario() -> anyhow::Result<()> {
//! use ledger::{WriteChecker, Options};
//! let handle = WriteChecker::start(Options::new(vec!["127.0.0.1:7000".into()])).await?;
//! handle.wait_for_acks().await?;
//! handle.mark("fail over");
//! // … the scenario …
//! handle.wait_for_acks().await?;
//! let report = handle.stop().await?;
//! assert_eq!(report.lost(), 0, "{}", report.summary());
//! # Ok(()) }
//! ```

pub mod cluster_check;
pub mod resp;

#[cfg(unix)]
pub mod cli;
mod errors;
mod handle;
mod lane_result;
mod milliseconds;
mod options;
mod progress_counters;
mod report;
mod scheduling_delay;
mod table;
mod topology;
mod writers;

pub use crate::errors::{ErrorKind, Errors};
pub use crate::handle::{WriteChecker, WriteCheckerHandle};
pub use crate::options::{LaneKind, Limits, Options, client_lanes};
pub use crate::progress_counters::{Counters, LaneCounters};
pub use crate::report::{
    GapReport, LaneReport, Latency, Mark, RegressionReport, Totals, Window, WriteReport,
};
pub use crate::scheduling_delay::{SchedulingDelays, Stall};
pub use crate::topology::AddressMap;
