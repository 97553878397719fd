//! Checks that every supported Kubernetes version accepts a `CustomResourceDefinition`. It runs each
//! API server's own decoding, defaulting, conversion and validation code, including the CEL cost
//! limits.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::build_cache::Cache;
use crate::command::run_for_output;
use crate::programs::golang;
use crate::programs::golang::GoProgram;
use crate::progress::Progress;

/// Timeout for validating one file.
const VALIDATE_TIMEOUT: Duration = Duration::from_secs(30);

/// Defines the validator, a Go program, for one Kubernetes version. Its `go.mod` is `crd/1.N.mod`, which the
/// script `crd/pin 1.N` generates.
macro_rules! release {
    ($version:literal) => {
        GoProgram {
            name: concat!("crd-", $version),
            files: &[
                ("go.mod", include_bytes!(concat!("../../crd/", $version, ".mod"))),
                ("go.sum", include_bytes!("../../crd/go.sum")),
                ("main.go", include_bytes!("../../crd/main.go")),
                (SERVICE_ACCOUNT_STUB, include_bytes!("../../crd/_serviceaccount.go")),
            ],
            package: ".",
            tags: "",
            linker_flags: "-s -w",
            build_time_hint: "about a minute if Go has not built it before",
            patch_vendor: Some(patch_vendor),
        }
    };
}

/// The validators, from the oldest supported version to the latest release.
const RELEASES: [GoProgram; 9] = [
    release!("1.29"),
    release!("1.30"),
    release!("1.31"),
    release!("1.32"),
    release!("1.33"),
    release!("1.34"),
    release!("1.35"),
    release!("1.36"),
    release!("1.37"),
];

/// The file that replaces the API server's `serviceaccount` package, which CRD validation never uses.
const SERVICE_ACCOUNT_STUB: &str = "_serviceaccount.go";

/// Strips unused code from two packages that import clients for every Kubernetes resource. This halves
/// the build time.
fn patch_vendor(vendor: &Path) -> Result<()> {
    let server = vendor.join("k8s.io/apiserver/pkg");
    for file in fs::read_dir(server.join("util/webhook"))? {
        let file = file?;
        if file.file_name() != "validation.go" {
            fs::remove_file(file.path())?;
        }
    }
    let stub = vendor.with_file_name(SERVICE_ACCOUNT_STUB);
    fs::copy(stub, server.join("authentication/serviceaccount/util.go"))?;
    Ok(())
}

/// One Kubernetes version's validation result for a `CustomResourceDefinition`.
#[derive(Debug)]
pub struct Validation {
    /// Major and minor version, e.g. `1.29`.
    pub version: &'static str,
    /// The API server's error, or `None` if it accepts the CRD.
    pub refusal: Option<String>,
}

/// The Kubernetes versions to validate with. Each takes about a minute to build.
#[derive(Clone, Copy, Debug)]
pub enum Versions {
    /// Every supported version.
    All,
    /// Only the two ends of the supported range.
    OldestAndNewest,
}

/// Validates the file with each version, oldest first.
///
/// # Errors
/// If Go is missing, a build fails, or the file cannot be read.
pub fn validate(
    file: &Path,
    versions: Versions,
    cache: &Cache,
    progress: &Progress,
) -> Result<Vec<Validation>> {
    fs::File::open(file).with_context(|| format!("cannot read {}", file.display()))?;
    let [oldest, .., newest] = &RELEASES;
    let releases = match versions {
        Versions::All => RELEASES.iter().collect(),
        Versions::OldestAndNewest => vec![oldest, newest],
    };
    releases.into_iter().map(|release| validate_with(release, file, cache, progress)).collect()
}

fn validate_with(release: &GoProgram, file: &Path, cache: &Cache, progress: &Progress) -> Result<Validation> {
    let program = golang::build_program(release, cache, progress)?;
    let output = run_for_output(Command::new(program).arg(file), VALIDATE_TIMEOUT, None)?;
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    ensure!(output.status.success() || !stderr.is_empty(), "{} failed with {}", release.name, output.status);
    let version = release.name.trim_start_matches("crd-");
    Ok(Validation { version, refusal: (!output.status.success()).then_some(stderr) })
}
