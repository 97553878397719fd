//! Third-party servers that scenarios run alongside the operator. They are unpacked into the cache,
//! without installing anything or starting services on the host, and work offline once cached.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::build_cache::{Cache, content_key};
use crate::command::run_for_stdout;
use crate::programs::conda::{self, Packages};
use crate::programs::debian::{Dependencies, unpack_packages};
use crate::programs::golang;
use crate::progress::Progress;

/// Bump this to invalidate the cache whenever the unpacking logic changes.
const CACHE_VERSION: &str = "1";
/// Debian 12, whose binaries also work with the libraries of newer hosts.
const DEBIAN_RELEASE: &str = "bookworm";
/// From conda-forge, because Debian 12's rclone lacks `serve s3`.
const RCLONE: Packages = Packages { name: "rclone", specs: &["rclone==1.73.3"] };
/// The newest Redis, whose formats and commands differ most from Valkey's.
const REDIS_8: Packages = Packages { name: "redis-8", specs: &["redis-server==8.8.0", "openssl==3.6.5"] };

/// Returns the directory with `etcd` and `catatonit`, the pause container's binary.
///
/// Both come from Debian 13 and also run on Debian 12. The etcd 3.4 in conda-forge and Debian 12 is too old
/// for the API server to serve consistent lists from its cache.
pub(crate) fn etcd_and_pause_dir(cache: &Cache, progress: &Progress) -> Result<PathBuf> {
    Ok(unpack_debian("trixie", "etcd-server", &["catatonit"], cache, progress)?.join("usr/bin"))
}

/// Returns the directory that contains Debian's `prometheus` and `promtool` binaries.
///
/// # Errors
/// If the package cannot be downloaded or unpacked.
pub fn prometheus_dir(cache: &Cache, progress: &Progress) -> Result<PathBuf> {
    Ok(unpack_debian(DEBIAN_RELEASE, "prometheus", &[], cache, progress)?.join("usr/bin"))
}

/// Returns the root directory of Debian's unpacked `redis-server`, including the libraries that a base
/// system lacks.
///
/// # Errors
/// If a package cannot be downloaded or unpacked.
pub fn redis_root(cache: &Cache, progress: &Progress) -> Result<PathBuf> {
    unpack_debian(
        DEBIAN_RELEASE,
        "redis-server",
        &["redis-tools", "libatomic1", "libjemalloc2", "liblzf1"],
        cache,
        progress,
    )
}

/// Returns the path of Redis 8's `redis-server`, or `None` on a host without micromamba.
///
/// # Errors
/// If a package cannot be downloaded.
pub fn redis_8_program(cache: &Cache, progress: &Progress) -> Result<Option<PathBuf>> {
    let Some(micromamba) = conda::micromamba() else { return Ok(None) };
    Ok(Some(conda::install_packages(&micromamba, &REDIS_8, cache, progress)?.join("redis-server")))
}

/// Returns the path of rclone; `None` on a host without micromamba.
///
/// # Errors
/// If the package cannot be downloaded.
pub fn rclone_program(cache: &Cache, progress: &Progress) -> Result<Option<PathBuf>> {
    let Some(micromamba) = conda::micromamba() else { return Ok(None) };
    Ok(Some(conda::install_packages(&micromamba, &RCLONE, cache, progress)?.join("rclone")))
}

/// Returns the path of cert-manager's controllers, and the directory with its CRDs.
///
/// # Errors
/// If its Go module cannot be downloaded or built.
pub fn cert_manager(cache: &Cache, progress: &Progress) -> Result<(PathBuf, PathBuf)> {
    let program = golang::build_program(&golang::CERT_MANAGER, cache, progress)?;
    let mut download = Command::new("go");
    download.args(["mod", "download", "-json", "github.com/cert-manager/cert-manager"]);
    download.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/addons/cert-manager"));
    let module: Value = serde_json::from_str(&run_for_stdout(&mut download, Duration::from_mins(5))?)?;
    let folder =
        module.get("Dir").and_then(Value::as_str).context("Go did not report the module's directory")?;
    Ok((program, PathBuf::from(folder).join("deploy/crds")))
}

/// Unpacks a package and the listed dependencies, and returns their root directory.
fn unpack_debian(
    suite: &str,
    package: &str,
    dependencies: &[&str],
    cache: &Cache,
    progress: &Progress,
) -> Result<PathBuf> {
    let entry = cache.entry(package, &content_key(&[CACHE_VERSION.as_bytes()]), |dir| {
        let step = progress.step(&format!("{package} from Debian"));
        unpack_packages(&[suite], &[&[package], dependencies].concat(), Dependencies::None, dir, &step)?;
        step.done("");
        Ok(())
    });
    Ok(entry.with_context(|| format!("cannot get {package}"))?.join("root"))
}
