//! The `cargo crdgen` command, which prints or writes generated files for a given operator image.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use valkey_cluster_core::installation::parse_namespaces;

use crate::files::{File, read_text, write_files};
use crate::repository::Repository;
use crate::{chart, generate, manifests, monitoring};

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
    /// Print the SBOM of the operator and the plugin. Requires cargo-cyclonedx.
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

/// Prints or writes the requested output.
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
        Output::Sbom => print!("{:#}", combined_sbom()?),
        Output::Monitoring { folder } => write_files(folder, &monitoring_files(repository)?)?,
        Output::Chart { folder } => write_files(folder, &chart::chart_files(image, repository)?)?,
        Output::Write { folder } => write_files(folder, &generate::generated_files(image)?)?,
    }
    Ok(())
}

/// Returns the Prometheus and Grafana files. If `repository` is set, runbook links become absolute
/// URLs.
fn monitoring_files(repository: Option<&Repository>) -> Result<Vec<File>> {
    let mut files = monitoring::monitoring_files()?;
    if let Some(repository) = repository {
        for file in &mut files {
            file.text = repository.with_runbook_links(&file.text);
        }
    }
    Ok(files)
}

/// Returns one SBOM for the operator and the plugin. Runs cargo-cyclonedx with the release options, and merges two
/// of the SBOMs that it writes next to each `Cargo.toml`.
fn combined_sbom() -> Result<Value> {
    let arguments = ["cyclonedx", "--format=json", "--spec-version=1.5", "--target=all"];
    let status = start::cargo_for(false).args(arguments).stdout(std::io::stderr()).status()?;
    ensure!(
        status.success(),
        "`cargo cyclonedx` failed; if it is missing, run `cargo install --locked cargo-cyclonedx`"
    );
    let read =
        |path: &str| -> Result<Value> { Ok(serde_json::from_str(&read_text(&crate::root().join(path))?)?) };
    Ok(merge_sboms(&read("valkey-cluster-operator.cdx.json")?, &read("cli/kubectl-valkey.cdx.json")?))
}

/// Merges the two SBOMs, listing each third-party crate once. Workspace crates, recognized by their missing checksum,
/// are left out.
fn merge_sboms(operator: &Value, plugin: &Value) -> Value {
    let lists = [operator, plugin].into_iter().filter_map(|sbom| sbom.get("components")?.as_array());
    let third_party = lists.flatten().filter(|component| component.get("hashes").is_some());
    let unique: BTreeMap<_, _> =
        third_party.map(|component| (component.get("purl").and_then(Value::as_str), component)).collect();
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": operator.get("specVersion"),
        "version": 1,
        "metadata": operator.get("metadata"),
        "components": unique.into_values().collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_sbom_lists_third_party_crates_once() {
        let [console, fred, kube] =
            ["console", "fred", "kube"].map(|name| json!({ "purl": name, "hashes": [] }));
        let operator = json!({ "components": [fred, kube, { "purl": "valkey-cluster-core" }] });
        let plugin = json!({ "components": [console, kube] });
        assert_eq!(merge_sboms(&operator, &plugin)["components"], json!([console, fred, kube]));
    }
}
