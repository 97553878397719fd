//! A wrapper around the Helm 3 or Helm 4 binary.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use sandbox::HelmVersion;
use sandbox::build_cache::Cache;
use sandbox::command::{run_for_output, run_for_stdout};
use sandbox::progress::Progress;

/// The operator chart.
pub(super) const OPERATOR_CHART: &str = "manifests/charts/valkey-cluster-operator";
/// The cluster chart.
pub(crate) const CLUSTER_CHART: &str = "manifests/charts/valkey-cluster";
/// Timeout for one command, including the wait for Pods to become Ready.
const LIMIT: Duration = Duration::from_mins(2);

/// A Helm binary.
pub(crate) struct Helm {
    version: HelmVersion,
    pub(super) program: PathBuf,
    /// The kubeconfig of the target Kubernetes cluster.
    kubeconfig: PathBuf,
}

impl Helm {
    /// Downloads or builds Helm if it is not in the cache.
    ///
    /// # Errors
    /// If the download or build fails.
    pub(crate) fn new(version: HelmVersion, kubeconfig: PathBuf, progress: &Progress) -> Result<Self> {
        Ok(Self { version, program: version.program(&Cache::open()?, progress)?, kubeconfig })
    }

    /// Appends `--force-conflicts` for Helm 4, which needs it to change fields that kubectl owns. Helm 3 neither
    /// has nor needs this flag.
    pub(super) fn with_force<'a>(&self, arguments: &[&'a str]) -> Vec<&'a str> {
        let option = (self.version == HelmVersion::V4).then_some("--force-conflicts");
        arguments.iter().copied().chain(option).collect()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).current_dir(crate::root()).env("KUBECONFIG", &self.kubeconfig);
        command
    }

    /// Runs a command and returns its stdout.
    ///
    /// # Errors
    /// If it fails.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        tokio::task::block_in_place(|| run_for_stdout(&mut self.command(arguments), LIMIT))
            .with_context(|| format!("Helm {:?}", self.version))
    }

    /// Checks that a command fails with a message that contains this text.
    ///
    /// # Errors
    /// If it succeeds, or fails for another reason.
    pub(super) fn expect_failure(&self, arguments: &[&str], expected: &str) -> Result<()> {
        let output =
            tokio::task::block_in_place(|| run_for_output(&mut self.command(arguments), LIMIT, None))?;
        let message = String::from_utf8_lossy(&output.stderr);
        let command = format!("Helm {:?}: `helm {}`", self.version, arguments.join(" "));
        ensure!(!output.status.success(), "{command} should have failed");
        ensure!(message.contains(expected), "{command} should fail with {expected:?}: {message}");
        Ok(())
    }
}
