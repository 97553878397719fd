//! The definition of a benchmark measurement.

use std::path::Path;

use anyhow::Result;
use futures::future::LocalBoxFuture;

use crate::benchmark::table::Table;
use crate::harness::context::TestContext;

/// A group of result rows that are measured together.
pub(crate) struct Measurement {
    /// The name used on the command line.
    pub(crate) name: &'static str,
    /// The entry point.
    pub(crate) run: Run,
}

/// A measurement's entry point, tagged with the environment it needs. Measurements fail on lost writes,
/// but never on slow timings.
#[derive(Clone, Copy)]
pub(crate) enum Run {
    /// Needs the sandbox with the operator. Its namespaces are removed afterwards.
    OnSandbox(for<'a> fn(&'a TestContext, &'a Table) -> LocalBoxFuture<'a, Result<()>>),
    /// Like [`Run::OnSandbox`], but the measurement deploys its own development builds of the operator.
    WithDevBuilds(for<'a> fn(&'a TestContext, &'a Table) -> LocalBoxFuture<'a, Result<()>>),
    /// Needs only the operator binary, which the measurement starts itself.
    WithProgram(for<'a> fn(&'a Path, &'a Table) -> LocalBoxFuture<'a, Result<()>>),
}
