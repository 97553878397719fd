//! Command-line code that the `sandbox` and `sandbox-tests` binaries share.

use std::fmt::Display;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};

/// Selects a cluster, and the images that run there.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct ClusterOptions {
    /// Kubeconfig context to use instead of the sandbox (read from KUBECONFIG or --kubeconfig).
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Path to the kubeconfig for a cluster to use instead of the sandbox.
    #[arg(long, value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// Operator image to install, replacing any existing operator. By default, an existing operator
    /// is left unchanged; if there is none, one is installed using the image in
    /// manifests/install.yaml.
    #[arg(long, value_name = "IMAGE")]
    pub operator_image: Option<String>,
    /// Write checker image [default: localhost/valkey-ledger:dev].
    #[arg(long, value_name = "IMAGE")]
    pub ledger_image: Option<String>,
}

impl ClusterOptions {
    /// Whether a cluster other than the sandbox is selected.
    ///
    /// # Errors
    /// If an image is given without a cluster.
    pub fn selects_external_cluster(&self) -> Result<bool> {
        let has_cluster = self.context.is_some() || self.kubeconfig.is_some();
        let has_image = self.operator_image.is_some() || self.ledger_image.is_some();
        ensure!(
            has_cluster || !has_image,
            "--operator-image and --ledger-image require an external cluster: select it with --context or --kubeconfig \
             (the sandbox always runs locally built images)"
        );
        Ok(has_cluster)
    }
}

/// Prints a line to stdout, ignoring a broken pipe (as with `| head`).
pub fn print_line(text: impl Display) -> Result<()> {
    match writeln!(std::io::stdout(), "{text}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Prints a command's error, if any, and returns its exit code.
pub fn exit_code(result: Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}
