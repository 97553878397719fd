//! What every measurement of the benchmark declares.

use std::path::Path;

use anyhow::Result;
use futures::future::LocalBoxFuture;

use crate::benchmark::table::Table;
use crate::harness::context::TestContext;

/// Some rows of the table that are measured together.
pub(crate) struct Measurement {
    /// Its name on the command line.
    pub(crate) name: &'static str,
    /// How it runs.
    pub(crate) run: Run,
}

/// The function of a measurement, by what it needs. It fails if a write is lost, and never because
/// of a time.
#[derive(Clone, Copy)]
pub(crate) enum Run {
    /// Needs the sandbox with the operator. Its namespaces are removed afterwards.
    OnSandbox(for<'a> fn(&'a TestContext, &'a Table) -> LocalBoxFuture<'a, Result<()>>),
    /// Like [`Run::OnSandbox`], but loads development builds of the operator itself.
    WithDevBuilds(for<'a> fn(&'a TestContext, &'a Table) -> LocalBoxFuture<'a, Result<()>>),
    /// Needs only the program of the operator, and starts it itself.
    WithProgram(for<'a> fn(&'a Path, &'a Table) -> LocalBoxFuture<'a, Result<()>>),
}
