//! Installs programs from the packages of conda-forge, with micromamba.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::build_cache::{Cache, key};
use crate::command::run_shown;
use crate::progress::Progress;

/// Downloading the index and 150 MB of packages over a slow connection.
const DOWNLOAD: Duration = Duration::from_mins(10);

/// Programs that need nothing but the C library of the host, and the packages that contain them.
pub(crate) struct Packages {
    /// The name in the cache and in messages.
    pub(crate) name: &'static str,
    /// Each as `name==version`.
    pub(crate) specs: &'static [&'static str],
    pub(crate) programs: &'static [&'static str],
}

/// Returns the folder with the programs, from the cache if they were installed before.
///
/// # Errors
/// If the packages cannot be downloaded, or lack a program.
pub(crate) fn install(
    micromamba: &Path,
    packages: &Packages,
    cache: &Cache,
    progress: &Progress,
) -> Result<PathBuf> {
    let id = [packages.specs, packages.programs, &[std::env::consts::ARCH]].concat().join(" ");
    cache.entry(packages.name, &key(&[id.as_bytes()]), |dir| {
        let step = progress.step(&format!("{} from conda-forge", packages.name));
        let root = dir.join("micromamba");
        let prefix = root.join("prefix");
        let mut create = Command::new(micromamba);
        create.args([
            "create",
            "--yes",
            "--quiet",
            "--no-deps",
            "--override-channels",
            "--channel=conda-forge",
        ]);
        create.arg("--prefix").arg(&prefix).args(packages.specs);
        // Leaves the user's own cache of packages as it is.
        create.env("MAMBA_ROOT_PREFIX", &root).env("CONDA_PKGS_DIRS", root.join("pkgs"));
        run_shown(&mut create, DOWNLOAD, &step)?;
        for program in packages.programs {
            fs::rename(prefix.join("bin").join(program), dir.join(program))
                .with_context(|| format!("the packages have no program {program}"))?;
        }
        fs::remove_dir_all(&root)?;
        step.done("");
        Ok(())
    })
}
