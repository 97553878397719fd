//! Prints files that are generated from the code to standard output:
//!
//! - `crdgen crd`: the custom resource definition
//! - `crdgen install`: the manifests for all namespaces, or with `--namespaces a,b` only for these
//! - `crdgen namespaced`: the manifests of an operator for its own namespace
//! - `crdgen uninstall`: references to the objects that an uninstall deletes
//! - `crdgen sbom`: the bill of materials
//!
//! Some commands write files:
//!
//! - `crdgen monitoring`: the files of `manifests/monitoring`, from the root of the repository
//! - `crdgen chart FOLDER`: both Helm charts
//! - `crdgen write FOLDER`: all of these files that this repository contains, at their places
//!
//! `--image IMAGE` selects the image of the operator.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use valkey_cluster_core::api;
use valkey_cluster_core::install::{self, chart, monitoring, sbom};

/// The files that `write` writes, and the commands that print them.
const FILES: [(&str, &str); 4] = [
    ("crds/valkeyclusters.valkey.io.yaml", "crd"),
    ("manifests/install.yaml", "install"),
    ("manifests/namespaced.yaml", "namespaced"),
    ("manifests/uninstall.yaml", "uninstall"),
];
/// Begins the manifests for one namespace.
const NAMESPACED: &str = "\
# An operator that manages the clusters of its own namespace. Once: kubectl apply --server-side -f crds
# For each namespace, with your image:
# sed 's/my-namespace/NAMESPACE/g; s#localhost/valkey-cluster-operator:dev#IMAGE#' manifests/namespaced.yaml |
#   kubectl apply --server-side -f -
";
/// Begins the list for an uninstall.
const UNINSTALL: &str = "\
# kubectl delete -f manifests/uninstall.yaml removes the operator. The CRD and all clusters stay.
";

fn main() -> Result<()> {
    let mut args: Vec<String> = std::env::args().skip(1).collect();
    let image = option(&mut args, "--image")?.unwrap_or_else(|| install::IMAGE.to_owned());
    let namespaces = option(&mut args, "--namespaces")?;
    match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["monitoring"] => write_monitoring(Path::new(".")),
        ["chart", folder] => write_charts(Path::new(folder), &image),
        ["write", folder] => write_all(Path::new(folder), &image),
        [] => print("crd", namespaces.as_deref(), &image),
        [command] => print(command, namespaces.as_deref(), &image),
        other => bail!("unknown arguments {:?}: see the first lines of {}", other.join(" "), file!()),
    }
}

/// Removes an option from the arguments and returns its value.
fn option(args: &mut Vec<String>, name: &str) -> Result<Option<String>> {
    let Some(at) = args.iter().position(|arg| arg == name) else { return Ok(None) };
    let mut option = args.drain(at..(at + 2).min(args.len())).skip(1);
    option.next().map(Some).with_context(|| format!("{name} needs a value"))
}

fn print(command: &str, namespaces: Option<&str>, image: &str) -> Result<()> {
    print!("{}", text(command, namespaces, image)?);
    Ok(())
}

/// Returns the output of a command.
fn text(command: &str, namespaces: Option<&str>, image: &str) -> Result<String> {
    let (beginning, objects) = match command {
        "install" => {
            let namespaces = install::names(namespaces.unwrap_or_default()).map_err(anyhow::Error::msg)?;
            ("", install::install(&namespaces)?)
        }
        _ if namespaces.is_some() => bail!("`crdgen {command}` has no option --namespaces"),
        "crd" => return Ok(serde_saphyr::to_string(&api::crd())?),
        "namespaced" => (NAMESPACED, install::for_one_namespace()?),
        "uninstall" => (UNINSTALL, install::uninstall()?),
        "sbom" => {
            let bill = sbom::cyclonedx(include_str!("../../../Cargo.lock"));
            return Ok(serde_json::to_string_pretty(&bill)?);
        }
        other => bail!(
            "unknown command {other:?}: use `crdgen crd`, `install`, `install --namespaces a,b`, `namespaced`, \
             `uninstall`, `sbom`, `monitoring`, `chart FOLDER` or `write FOLDER`"
        ),
    };
    let objects = install::with_image(objects, image);
    Ok(beginning.to_owned() + &serde_saphyr::to_string_multiple(&objects)?)
}

fn write_all(folder: &Path, image: &str) -> Result<()> {
    for (path, command) in FILES {
        write(&folder.join(path), &text(command, None, image)?)?;
    }
    write(&folder.join("docs/reasons.md"), &install::reasons_page::reasons_page())?;
    write_monitoring(folder)?;
    write_charts(&folder.join("manifests/charts"), image)
}

fn write_charts(folder: &Path, image: &str) -> Result<()> {
    let files = [chart::operator(image, &monitoring::objects()?)?, chart::cluster()?].concat();
    files.iter().try_for_each(|file| write(&folder.join(&file.path), &file.text))
}

fn write(path: &Path, text: &str) -> Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Writes the files for Prometheus and Grafana below this folder.
fn write_monitoring(folder: &Path) -> Result<()> {
    for (name, content) in monitoring::files()? {
        let is_json = Path::new(name).extension().is_some_and(|extension| extension == "json");
        let text = if is_json {
            serde_json::to_string_pretty(&content)? + "\n"
        } else {
            serde_saphyr::to_string(&content)?
        };
        write(&folder.join(monitoring::FOLDER).join(name), &text)?;
    }
    Ok(())
}
