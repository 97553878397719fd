//! Installs binaries from conda-forge with micromamba.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::build_cache::{Cache, content_key};
use crate::command::run_with_progress;
use crate::progress::Progress;

/// Long enough to download the index and 150 MB of packages over a slow connection.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(10);
/// The installation directory within a cache entry.
const PREFIX: &str = "prefix";

/// A set of packages, which must include every required library except the host's C library.
pub(crate) struct Packages {
    /// The name in the cache and in messages.
    pub(crate) name: &'static str,
    /// Package specs in the form `name==version`.
    pub(crate) specs: &'static [&'static str],
}

/// Returns the path of micromamba if it is on the `PATH`.
pub(crate) fn micromamba() -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join("micromamba")).find(|file| file.is_file())
}

/// Like [`install_packages`], but returns `None` if micromamba is missing or the download fails. The caller
/// then compiles the binaries instead.
pub(crate) fn try_download(packages: &Packages, cache: &Cache, progress: &Progress) -> Option<PathBuf> {
    let installed = install_packages(&micromamba()?, packages, cache, progress);
    if let Err(error) = &installed {
        progress.line(format_args!("compiling {} because the download failed: {error:#}", packages.name));
    }
    installed.ok()
}

/// Installs the packages unless they are cached, and returns their `bin` directory.
///
/// # Errors
/// If the packages cannot be downloaded.
pub(crate) fn install_packages(
    micromamba: &Path,
    packages: &Packages,
    cache: &Cache,
    progress: &Progress,
) -> Result<PathBuf> {
    let id = content_key(&[packages.specs.join(" ").as_bytes(), std::env::consts::ARCH.as_bytes()]);
    let entry = cache.entry(packages.name, &id, |dir| {
        let step = progress.step(&format!("{} from conda-forge", packages.name));
        let root = dir.join("micromamba");
        let mut create = Command::new(micromamba);
        create.args([
            "create",
            "--yes",
            "--quiet",
            "--no-deps",
            "--override-channels",
            "--channel=conda-forge",
        ]);
        create.arg("--prefix").arg(dir.join(PREFIX)).args(packages.specs);
        // Embed the cache entry's final path, so that the binaries find their libraries after the entry
        // is renamed.
        create.arg("--relocate-prefix").arg(dir.with_file_name(&id).join(PREFIX));
        // Leave the user's own package cache untouched.
        create.env("MAMBA_ROOT_PREFIX", &root).env("CONDA_PKGS_DIRS", root.join("pkgs"));
        run_with_progress(&mut create, DOWNLOAD_TIMEOUT, &step)?;
        fs::remove_dir_all(&root)?;
        step.done("");
        Ok(())
    })?;
    Ok(entry.join(PREFIX).join("bin"))
}
