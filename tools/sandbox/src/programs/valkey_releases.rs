//! Downloads one Valkey version per release line from Debian.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use crate::build_cache::{Cache, content_key};
use crate::command::run_for_stdout;
use crate::programs::debian::{Dependencies, FileTree, unpack_packages};
use crate::progress::{Progress, Step};

/// A Valkey release line and the Debian suites (releases) to download it from. The last suite provides
/// Valkey, and the others provide dependencies.
struct ReleaseLine {
    name: &'static str,
    suites: &'static [&'static str],
}

const RELEASE_LINES: [ReleaseLine; 3] = [
    ReleaseLine { name: "8.0", suites: &["bookworm", "bookworm-backports"] },
    ReleaseLine { name: "8.1", suites: &["trixie"] },
    ReleaseLine { name: "9.x", suites: &["sid"] },
];
/// The packages that make up a Valkey image.
const PACKAGES: [&str; 3] = ["valkey-server", "valkey-tools", "busybox-static"];
/// Bump this to invalidate the cache whenever the unpacking logic changes.
const CACHE_VERSION: &str = "1";
/// Timeout for `valkey-server --version`.
const VERSION_TIMEOUT: Duration = Duration::from_mins(2);

/// An unpacked Valkey version with all its dependencies.
#[derive(Debug, Clone)]
pub struct ValkeyRoot {
    /// The version as reported by `valkey-server --version`, e.g. `9.1.2`.
    pub version: String,
    /// The release line: `8.0`, `8.1` or `9.x`.
    pub line: &'static str,
    /// The root of the file tree. Absolute symlinks in it resolve to host files, so use
    /// [`ValkeyRoot::command`] to run binaries.
    pub root: PathBuf,
}

impl ValkeyRoot {
    /// Returns the major and minor version, e.g. `9.1`. Images of the newest patch release have
    /// this tag.
    pub fn series(&self) -> String {
        self.version.split('.').take(2).collect::<Vec<_>>().join(".")
    }

    /// Returns a command that runs `valkey-server`, `valkey-cli` or `valkey-benchmark` on the host. It
    /// uses the tree's dynamic linker and libraries, because the host's may be too old.
    ///
    /// # Errors
    /// If the tree does not contain the program or a dynamic linker.
    pub fn command(&self, program: &str) -> Result<Command> {
        let path = self.program(program)?;
        let mut command = Command::new(self.linker()?);
        command.arg("--library-path").arg(std::env::join_paths(self.libraries()?)?).arg(path);
        Ok(command)
    }

    /// Returns the path of a binary in the tree.
    ///
    /// # Errors
    /// If the tree does not contain it.
    pub fn program(&self, name: &str) -> Result<PathBuf> {
        FileTree(&self.root).program(name)
    }

    /// Returns the tree's dynamic linker.
    ///
    /// # Errors
    /// If there is none.
    pub fn linker(&self) -> Result<PathBuf> {
        FileTree(&self.root).linker()
    }

    /// Returns the tree's library directories.
    ///
    /// # Errors
    /// If the tree cannot be read.
    pub fn libraries(&self) -> Result<Vec<PathBuf>> {
        FileTree(&self.root).library_dirs()
    }
}

/// Returns the unpacked tree for every Valkey release line. Cached lines need no network access.
///
/// # Errors
/// If an uncached release line cannot be downloaded. The error names it and includes the tail of apt's
/// output.
pub fn valkey_roots(cache: &Cache, progress: &Progress) -> Result<Vec<ValkeyRoot>> {
    std::thread::scope(|scope| {
        let handles: Vec<_> = RELEASE_LINES
            .iter()
            .map(|line| scope.spawn(move || valkey_root(line, cache, progress)))
            .collect();
        handles
            .into_iter()
            .map(|handle| handle.join().unwrap_or_else(|_| bail!("a Valkey download thread panicked")))
            .collect()
    })
}

/// Like [`valkey_roots`], for the newest release line only.
pub(crate) fn newest_valkey_root(cache: &Cache, progress: &Progress) -> Result<ValkeyRoot> {
    let [.., newest] = &RELEASE_LINES;
    valkey_root(newest, cache, progress)
}

/// Removes the unpacked versions, so that the next call downloads the current ones.
///
/// # Errors
/// If they cannot be removed.
pub fn forget_versions(cache: &Cache) -> Result<()> {
    RELEASE_LINES.iter().try_for_each(|line| cache.remove_kind(&cache_kind(line)))
}

fn cache_kind(line: &ReleaseLine) -> String {
    format!("valkey-{}", line.name)
}

fn valkey_root(line: &ReleaseLine, cache: &Cache, progress: &Progress) -> Result<ValkeyRoot> {
    let id = content_key(&[
        CACHE_VERSION.as_bytes(),
        line.suites.join(",").as_bytes(),
        PACKAGES.join(",").as_bytes(),
    ]);
    let entry = cache
        .entry(&cache_kind(line), &id, |dir| {
            let step =
                progress.step(&format!("Valkey {} from Debian {}", line.name, line.suites.join(" + ")));
            let version = fetch(line, dir, &step)?;
            step.done(version);
            Ok(())
        })
        .with_context(|| format!("cannot get Valkey {}", line.name))?;
    let version = fs::read_to_string(entry.join("version"))?.trim().to_owned();
    Ok(ValkeyRoot { version, line: line.name, root: entry.join("root") })
}

/// Unpacks the release line's packages into `dir/root`, writes the Valkey version to `dir/version`, and
/// returns that version.
fn fetch(line: &ReleaseLine, dir: &Path, step: &Step) -> Result<String> {
    let root = unpack_packages(line.suites, &PACKAGES, Dependencies::All, dir, step)?;
    let unpacked = ValkeyRoot { version: String::new(), line: line.name, root };
    let version = reported_version(&unpacked)?;
    fs::write(dir.join("version"), &version)?;
    Ok(version)
}

fn reported_version(unpacked: &ValkeyRoot) -> Result<String> {
    let text = run_for_stdout(unpacked.command("valkey-server")?.arg("--version"), VERSION_TIMEOUT)?;
    parse_version(&text)
        .with_context(|| format!("valkey-server --version printed no version: `{}`", text.trim()))
}

fn parse_version(text: &str) -> Option<String> {
    text.split_whitespace().find_map(|word| word.strip_prefix("v=")).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_reported_version() {
        let text =
            "Valkey server v=9.1.2 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64 build=22eb4c9ebc0a1ec9";
        assert_eq!(parse_version(text).as_deref(), Some("9.1.2"));
        assert_eq!(parse_version("no version"), None);
    }

    #[test]
    fn series_is_major_and_minor() {
        let root = ValkeyRoot { version: "8.1.1".into(), line: "8.1", root: PathBuf::new() };
        assert_eq!(root.series(), "8.1");
    }
}
