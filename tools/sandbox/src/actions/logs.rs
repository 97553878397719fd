//! Locates component logs and attaches their last lines to errors.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::command::last_lines;
use crate::instance::Instance;

/// Number of log lines included in an error.
const TAIL_LINES: usize = 12;
/// Maximum number of bytes read from the end of a log.
const TAIL_BYTES: u64 = 64 * 1024;

/// Returns the names of all logs: `ctl-etcd`, `w1-kubelet`, `relay`, `audit`, …
///
/// # Errors
/// If there is no sandbox.
pub fn log_names(instance: &Instance) -> Result<Vec<String>> {
    let dir = instance.path("log");
    let entries = fs::read_dir(&dir)
        .with_context(|| format!("there are no logs in {}: is the sandbox running?", dir.display()))?;
    let stem = |path: PathBuf| Some(path.file_stem()?.to_str()?.to_owned());
    let mut names: Vec<String> = entries.flatten().filter_map(|entry| stem(entry.path())).collect();
    names.sort();
    Ok(names)
}

/// Returns the path of a component's log. The control plane prefix is optional, as in `etcd` or
/// `scheduler`.
pub fn find_log(instance: &Instance, name: &str) -> Option<PathBuf> {
    let names = log_names(instance).ok()?;
    let candidate = [name.to_owned(), format!("ctl-{name}"), format!("ctl-kube-{name}")];
    let log_name = candidate.into_iter().find(|candidate| names.contains(candidate))?;
    Some(instance.path("log").join(format!("{log_name}.log")))
}

/// Returns the last lines of a file.
///
/// # Errors
/// If it cannot be read.
pub fn log_tail(path: &Path, count: usize) -> Result<Vec<String>> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(last_lines(&String::from_utf8_lossy(&bytes), count).into_iter().map(str::to_owned).collect())
}

/// Appends the tail of a component's log to an error, along with the command that shows the full log.
pub fn with_tail(instance: &Instance, error: &anyhow::Error, component: &str) -> anyhow::Error {
    let path = instance.path(format!("log/{component}.log"));
    let lines = log_tail(&path, TAIL_LINES).unwrap_or_default();
    let lines = lines.join("\n  | ");
    anyhow::anyhow!("{error:#}\nthe last lines of `cargo sandbox logs {component}`:\n  | {lines}")
}
