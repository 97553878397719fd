//! Tests that a module's keys survive every cluster change on the latest Valkey version.

use std::time::Duration;

use anyhow::Result;
use futures::FutureExt;

use super::life::Lifecycle;
use crate::harness::context::TestContext;
use crate::scenarios::full_nodes::trial::CaseRun;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "module keys survive a rolling update, a crash, scaling, an attempt to remove the module, \
            and a restore",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("loads a module image onto the workers")?;
    Lifecycle { version: "9.1", upgrade: None, is_full: false }
        .run(&CaseRun::begin(context, LIMIT).await?)
        .await
}
