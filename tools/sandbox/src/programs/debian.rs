//! Downloads and unpacks Debian packages on any host with apt, including Ubuntu.
//!
//! apt and dpkg-deb work in private directories, so the host's package database is never changed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::command::{run_for_stdout, run_with_progress};
use crate::progress::Step;

/// Debian's archive signing keys. Ubuntu also ships them in `debian-archive-keyring`.
pub(super) const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// The environment variable that overrides the Debian mirror URL.
const MIRROR_VARIABLE: &str = "SANDBOX_DEBIAN_MIRROR";
/// The fallback mirror, for hosts with no Debian source configured.
const PUBLIC_MIRROR: &str = "http://ftp.debian.org/debian";
/// Long enough to update the package lists and download about 60 MB over a slow connection.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(10);
/// Long enough to unpack a 100 MB package.
const UNPACK_TIMEOUT: Duration = Duration::from_mins(2);

/// Which dependencies to unpack along with the requested packages.
#[derive(Clone, Copy)]
pub(super) enum Dependencies {
    /// All transitive dependencies, including the C library.
    All,
    /// No dependencies. The binaries use the host's libraries.
    None,
}

/// A root directory of packages unpacked with all their dependencies.
#[derive(Clone, Copy)]
pub(super) struct FileTree<'a>(pub(super) &'a Path);

impl FileTree<'_> {
    /// Returns the path of a binary in the tree.
    pub(super) fn program(self, name: &str) -> Result<PathBuf> {
        let mut paths = ["usr/bin", "bin", "usr/sbin"].into_iter().map(|dir| self.0.join(dir).join(name));
        paths
            .find(|path| path.exists())
            .with_context(|| format!("there is no program {name} in {}", self.0.display()))
    }

    /// Returns the tree's dynamic linker.
    pub(super) fn linker(self) -> Result<PathBuf> {
        for dir in self.library_dirs()? {
            for entry in fs::read_dir(&dir)? {
                let path = entry?.path();
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                if name.starts_with("ld-linux") && path.is_file() {
                    return Ok(path);
                }
            }
        }
        bail!("there is no dynamic linker in {}", self.0.display())
    }

    /// Returns the tree's library directories.
    pub(super) fn library_dirs(self) -> Result<Vec<PathBuf>> {
        let mut dirs = Vec::new();
        for parent in ["lib", "usr/lib"] {
            let parent = self.0.join(parent);
            if !parent.is_dir() {
                continue;
            }
            for entry in fs::read_dir(&parent)? {
                let path = entry?.path();
                if path.is_dir() && path.to_string_lossy().ends_with("-linux-gnu") {
                    dirs.push(path);
                }
            }
        }
        dirs.sort();
        Ok(dirs)
    }

    /// Returns a binary's shared libraries, as reported by the tree's dynamic linker.
    pub(super) fn shared_libraries(self, program: &str) -> Result<BTreeSet<PathBuf>> {
        let mut list = Command::new(self.linker()?);
        list.arg("--library-path").arg(std::env::join_paths(self.library_dirs()?)?);
        list.arg("--list").arg(self.program(program)?);
        let text = run_for_stdout(&mut list, UNPACK_TIMEOUT)?;
        let mut libraries = BTreeSet::new();
        for line in text.lines() {
            let Some((name, rest)) = line.trim().split_once(" => ") else { continue };
            let path = rest.split(" (").next().unwrap_or(rest);
            if !Path::new(path).starts_with(self.0) {
                bail!("{program} needs {name}, which is not among the unpacked packages ({path})");
            }
            // Do not resolve symlinks: the image needs each library under the name that the binary links
            // against. Copying the file follows the symlink anyway.
            libraries.insert(Path::new(path).to_owned());
        }
        Ok(libraries)
    }
}

/// Unpacks packages into a new subdirectory of `dir` and returns its path. The packages come from the last of
/// `suites` (Debian releases, such as `trixie`); the others only provide dependencies.
///
/// # Errors
/// If the host has no apt or lacks Debian's keys, or a package cannot be downloaded or unpacked.
pub(super) fn unpack_packages(
    suites: &[&str],
    packages: &[&str],
    dependencies: Dependencies,
    dir: &Path,
    step: &Step,
) -> Result<PathBuf> {
    let (apt, root) = (dir.join("apt"), dir.join("root"));
    read_package_lists(&apt, suites, step)?;
    let archives = apt.join("cache/archives");
    let mut download = apt_get(&apt);
    match dependencies {
        Dependencies::All => download.args(["install", "-y", "--download-only"]),
        Dependencies::None => download.arg("download").current_dir(&archives),
    };
    download.arg("-qq").args(packages).args(suites.last().into_iter().flat_map(|suite| ["-t", suite]));
    run_with_progress(&mut download, DOWNLOAD_TIMEOUT, step)?;
    fs::create_dir(&root)?;
    for entry in fs::read_dir(archives)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            run_with_progress(
                Command::new("dpkg-deb").arg("-x").arg(&path).arg(&root),
                UNPACK_TIMEOUT,
                step,
            )?;
        }
    }
    fs::remove_dir_all(&apt)?;
    Ok(root)
}

/// Sets up a private apt state directory with the suites' package lists and no installed packages.
fn read_package_lists(apt: &Path, suites: &[&str], step: &Step) -> Result<()> {
    ensure!(
        Path::new(KEYRING).exists(),
        "the Debian keyring is missing: run apt-get install debian-archive-keyring"
    );
    for sub in ["etc/apt/preferences.d", "lists/partial", "cache/archives/partial", "dpkg"] {
        fs::create_dir_all(apt.join(sub))?;
    }
    fs::write(apt.join("dpkg/status"), "")?;
    let site = chosen_mirror()?;
    let source = |suite: &&str| format!("deb [signed-by={KEYRING}] {site} {suite} main\n");
    fs::write(apt.join("etc/apt/sources.list"), suites.iter().map(source).collect::<String>())?;
    step.note("reading the package lists");
    run_with_progress(apt_get(apt).args(["update", "-qq"]), DOWNLOAD_TIMEOUT, step)
        .with_context(|| format!("cannot read {site}: set {MIRROR_VARIABLE} to a Debian mirror"))?;
    Ok(())
}

fn apt_get(apt: &Path) -> Command {
    let mut command = Command::new("apt-get");
    let path = |key: &str, sub: &str| format!("-o{key}={}", apt.join(sub).display());
    command
        .arg(path("Dir::Etc", "etc/apt"))
        .arg(path("Dir::Etc::sourcelist", "etc/apt/sources.list"))
        .arg(path("Dir::Etc::sourceparts", "etc/apt/none"))
        .arg(path("Dir::State", "state"))
        .arg(path("Dir::State::lists", "lists"))
        .arg(path("Dir::State::status", "dpkg/status"))
        .arg(path("Dir::Cache", "cache"))
        .args(["-oAPT::Install-Recommends=0", "-oAcquire::Languages=none", "-oDebug::NoLocking=1"])
        .args(["-oAcquire::Retries=3", "-oAcquire::http::Timeout=30", "-oAPT::Sandbox::User=root"])
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("LC_ALL", "C");
    command
}

/// Returns the mirror set in [`MIRROR_VARIABLE`], falling back to the host's mirror and then the public mirror.
fn chosen_mirror() -> Result<String> {
    if let Some(mirror) = std::env::var(MIRROR_VARIABLE).ok().filter(|mirror| !mirror.is_empty()) {
        return Ok(mirror);
    }
    let mut list = Command::new("apt-get");
    list.args(["indextargets", "--format", "$(LABEL)|$(SITE)"]);
    let targets = run_for_stdout(&mut list, UNPACK_TIMEOUT)
        .context("apt-get is needed: run this on Debian or Ubuntu")?;
    Ok(debian_mirror_in(&targets).unwrap_or(PUBLIC_MIRROR).to_owned())
}

/// Returns the first main Debian archive URL in a list of `LABEL|SITE` lines.
fn debian_mirror_in(targets: &str) -> Option<&str> {
    targets.lines().find_map(|line| line.strip_prefix("Debian|"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_only_main_debian_archive() {
        let ubuntu = "Ubuntu|http://mirror.example/ubuntu\nDocker CE|https://docker.example/ubuntu\n";
        assert_eq!(debian_mirror_in(ubuntu), None);
        let debian = "Debian-Security|http://mirror.example/security\nDebian|http://mirror.example/debian\n";
        assert_eq!(debian_mirror_in(debian), Some("http://mirror.example/debian"));
    }
}
