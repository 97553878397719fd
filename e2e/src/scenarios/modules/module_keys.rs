//! Tests that a module's keys survive every cluster change on the latest Valkey version.

use std::time::Duration;

use anyhow::Result;
use futures::FutureExt;

use super::life::Lifecycle;
use crate::harness::context::TestContext;
use crate::scenarios::full_nodes::trial::Trial;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "keys of a module survive its addition, a crash, scaling, the attempt to remove it, and a restore",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    context.sandbox("gives the workers an image with a module")?;
    Lifecycle { version: "9.1", upgrade: None, is_full: false }
        .run(&Trial::begin(context, LIMIT).await?)
        .await
}
