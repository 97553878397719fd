//! Tests that the operator's image is reproducible: its digest depends only on the sources and the
//! compiler.

use anyhow::{Result, ensure};
use futures::FutureExt;

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::scenarios::scenario::Scenario;
use sandbox::images;
use sandbox::progress::Progress;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "building the operator image twice gives the same digest",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("tests the locally built image")?;
    let (is_full_suite, progress) = (context.suite == Suite::Full, context.progress.clone());
    let (first, second) =
        tokio::task::spawn_blocking(move || build_twice(is_full_suite, &progress)).await??;
    ensure!(first == second, "the same sources gave different digests: {first} and {second}");
    context.say(format_args!(
        "{}: {first}",
        if is_full_suite { "two independent builds" } else { "one build, two images" }
    ));
    Ok(())
}

/// Builds two images and returns their digests. The full suite builds the second from scratch in a
/// separate directory, which takes many minutes. Otherwise both come from the same build.
fn build_twice(is_full_suite: bool, progress: &Progress) -> Result<(String, String)> {
    let second_dir = std::env::temp_dir().join(format!("operator-again-{}", std::process::id()));
    let first = images::operator_digest(None, progress)?;
    let second = images::operator_digest(is_full_suite.then_some(second_dir.as_path()), progress);
    if is_full_suite {
        std::fs::remove_dir_all(&second_dir)?;
    }
    Ok((first, second?))
}
