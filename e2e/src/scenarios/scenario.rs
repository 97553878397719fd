//! The definition of a scenario.

use anyhow::Result;
use futures::future::LocalBoxFuture;

use crate::harness::context::TestContext;

/// An end-to-end test scenario.
pub struct Scenario {
    /// The scenario's `module_path!()`, from which its name is derived.
    pub(super) module: &'static str,
    /// A one-line description of what the scenario verifies.
    pub about: &'static str,
    pub(super) run: fn(&TestContext) -> LocalBoxFuture<'_, Result<()>>,
}

impl Scenario {
    /// Returns the name used on the command line and in the output, which is the scenario's file name.
    pub fn name(&self) -> &'static str {
        self.module.rsplit_once("::").map_or(self.module, |(_, file)| file)
    }
}
