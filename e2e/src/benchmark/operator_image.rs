//! Selects the build of the operator that the sandbox runs.

use std::path::Path;

use anyhow::Result;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install::restart_operator;

/// Runs this program in the Pods of the operator, and in the transfer Pods that start from now on.
pub(super) async fn switch_operator(context: &TestContext, program: &Path) -> Result<()> {
    let sandbox = context.sandbox("loads an image")?;
    if tokio::task::block_in_place(|| sandbox.load_operator(program))? > 0 {
        restart_operator(sandbox, &context.client).await?;
    }
    Ok(())
}
