//! The command `cargo crdgen`, which prints or writes generated files for an image of your choice.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use valkey_cluster_core::installation::parse_namespaces;

use crate::files::{File, write_files};
use crate::repository::Repository;
use crate::{chart, generate, manifests, monitoring, sbom};

/// The command line.
#[derive(Args)]
pub struct Arguments {
    /// Image of the operator.
    #[arg(long, global = true, default_value = manifests::IMAGE)]
    image: String,
    /// For `install`: the namespaces that the operator manages, separated by commas. Default: all.
    #[arg(long, global = true)]
    namespaces: Option<String>,
    /// For `chart` and `monitoring`: the web address of the repository, to which links then lead.
    #[arg(long, global = true, value_name = "URL")]
    repository: Option<Repository>,
    #[command(subcommand)]
    output: Option<Output>,
}

#[derive(Subcommand)]
enum Output {
    /// Print the definition of the custom resource. This is the default.
    Crd,
    /// Print the manifests that install the operator.
    Install,
    /// Print the manifests of an operator that manages only its own namespace.
    Namespaced,
    /// Print the policy that enforces `spec.deletionProtection`, for Kubernetes 1.30 or newer.
    DeletionProtection,
    /// Print references to the objects that an uninstall deletes.
    Uninstall,
    /// Print the bill of materials of the operator and the plugin.
    Sbom,
    /// Write the files for Prometheus and Grafana into a directory.
    Monitoring {
        #[arg(default_value = monitoring::FOLDER)]
        folder: PathBuf,
    },
    /// Write both Helm charts into a directory.
    Chart { folder: PathBuf },
    /// Write all generated files below a directory, at the places that they have in the repository.
    Write { folder: PathBuf },
}

/// Prints or writes what the command line asks for.
pub fn run(Arguments { image, namespaces, repository, output }: &Arguments) -> Result<()> {
    let output = output.as_ref().unwrap_or(&Output::Crd);
    ensure!(
        namespaces.is_none() || matches!(output, Output::Install),
        "only `cargo crdgen install` has the option --namespaces"
    );
    let repository = repository.as_ref();
    ensure!(
        repository.is_none() || matches!(output, Output::Chart { .. } | Output::Monitoring { .. }),
        "only `cargo crdgen chart` and `cargo crdgen monitoring` have the option --repository"
    );
    match output {
        Output::Crd => print!("{}", manifests::crd_yaml()?),
        Output::Install => {
            let namespaces = parse_namespaces(namespaces.as_deref().unwrap_or_default());
            print!("{}", manifests::install_yaml(&namespaces.map_err(anyhow::Error::msg)?, image)?);
        }
        Output::Namespaced => print!("{}", manifests::namespaced_yaml(image)?),
        Output::DeletionProtection => print!("{}", manifests::DELETION_PROTECTION),
        Output::Uninstall => print!("{}", manifests::UNINSTALL),
        Output::Sbom => print!("{:#}", sbom::bill_of_materials()?),
        Output::Monitoring { folder } => write_files(folder, &monitoring_files(repository)?)?,
        Output::Chart { folder } => write_files(folder, &chart::chart_files(image, repository)?)?,
        Output::Write { folder } => write_files(folder, &generate::generated_files(image)?)?,
    }
    Ok(())
}

/// Returns the files for Prometheus and Grafana. With a `repository`, their links lead into it.
fn monitoring_files(repository: Option<&Repository>) -> Result<Vec<File>> {
    let mut files = monitoring::monitoring_files()?;
    if let Some(repository) = repository {
        for file in &mut files {
            file.text = repository.with_runbook_links(&file.text);
        }
    }
    Ok(files)
}
