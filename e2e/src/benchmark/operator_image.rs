//! Selects which operator build the sandbox runs.

use std::path::Path;

use anyhow::Result;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install::restart_operator;

/// Deploys the given binary to the operator Pods and to any backup or restore Pods started later, which use the
/// same image.
pub(super) async fn switch_operator(context: &TestContext, program: &Path) -> Result<()> {
    let sandbox = context.require_sandbox("loads an image")?;
    if tokio::task::block_in_place(|| sandbox.load_operator(program, sandbox::images::OPERATOR))? > 0 {
        restart_operator(sandbox, &context.client).await?;
    }
    Ok(())
}
