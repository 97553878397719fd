//! Finds a sandbox's processes through /proc, and kills them.
//!
//! Processes are identified by their network namespace, their container or their mark: the value of the
//! [`MARKER_VARIABLE`] environment variable, which names the sandbox and the machine. PIDs are never stored, because the
//! kernel reuses them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::instance::MARKER_VARIABLE;

/// The polling interval while waiting for killed processes to exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Process {
    /// The process ID in the caller's PID namespace.
    pub(crate) pid: i32,
    /// The value of the process's [`MARKER_VARIABLE`] environment variable.
    pub(crate) marker_value: String,
    /// Whether the process is PID 1 in a nested PID namespace.
    pub(crate) is_init: bool,
}

/// Returns all processes whose mark starts with `prefix`. Zombies are excluded, because they no longer
/// have an environment.
pub(crate) fn marked_processes(prefix: &str) -> Vec<Process> {
    let mut processes = Vec::new();
    for pid in pids() {
        let Ok(environment) = fs::read(format!("/proc/{pid}/environ")) else { continue };
        if let Some(marker_value) =
            parse_marker(&environment).filter(|marker_value| marker_value.starts_with(prefix))
        {
            processes.push(Process { pid, marker_value, is_init: is_init(pid) });
        }
    }
    processes
}

/// Returns the init process of the machine with this mark.
pub(crate) fn machine_init(marker_value: &str) -> Option<i32> {
    marked_processes(marker_value)
        .into_iter()
        .find(|process| process.is_init && process.marker_value == marker_value)
        .map(|process| process.pid)
}

/// Returns a container's init process, found by the container ID in its cgroup path.
pub(crate) fn container_init(id: &str) -> Option<i32> {
    let is_container_init = |pid: &i32| {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        groups.contains(id) && is_init(*pid)
    };
    pids().into_iter().find(is_container_init)
}

/// Returns all processes in the network namespaces that are mounted at `paths`.
pub(crate) fn in_netns<'a>(paths: impl IntoIterator<Item = &'a Path>) -> Vec<i32> {
    let namespaces: BTreeSet<(u64, u64)> = paths.into_iter().filter_map(namespace_identity).collect();
    let is_member = |pid: &i32| {
        namespace_identity(Path::new(&format!("/proc/{pid}/ns/net")))
            .is_some_and(|id| namespaces.contains(&id))
    };
    if namespaces.is_empty() { Vec::new() } else { pids().into_iter().filter(is_member).collect() }
}

/// Returns a process's executable name, or an empty string if it has exited.
pub(crate) fn program_name(pid: i32) -> String {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let argv0 = line.split(|byte| *byte == 0).next().unwrap_or_default();
    let path = String::from_utf8_lossy(argv0);
    path.rsplit('/').next().unwrap_or_default().to_owned()
}

/// Returns a namespace's device and inode numbers, which identify it uniquely.
pub(crate) fn namespace_identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()))
}

/// Kills all processes that `find` returns, and repeats this until it returns none. Spares this process and
/// its ancestors. Returns the number of processes killed. `what` describes them in errors.
///
/// # Errors
/// If `find` still returns processes after `timeout`. The error contains their ids.
pub(crate) fn kill_all(what: &str, timeout: Duration, find: impl Fn() -> Vec<i32>) -> Result<usize> {
    let protected_pids = ancestors();
    let started_at = Instant::now();
    let mut killed = BTreeSet::new();
    loop {
        let remaining: Vec<i32> = find().into_iter().filter(|pid| !protected_pids.contains(pid)).collect();
        if remaining.is_empty() {
            return Ok(killed.len());
        }
        if started_at.elapsed() > timeout {
            bail!("{what} did not exit within {} s of SIGKILL: processes {remaining:?}", timeout.as_secs());
        }
        for pid in remaining {
            // Ignore the error: the process may have just exited, and the next iteration checks again.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            killed.insert(pid);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn pids() -> Vec<i32> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

fn parse_marker(environment: &[u8]) -> Option<String> {
    let entry = environment.split(|byte| *byte == 0).find_map(|entry| {
        entry.strip_prefix(MARKER_VARIABLE.as_bytes()).and_then(|rest| rest.strip_prefix(b"="))
    });
    entry.map(|marker_value| String::from_utf8_lossy(marker_value).into_owned())
}

/// Returns whether the process is PID 1 in a nested PID namespace.
fn is_init(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let namespace_pids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    let namespace_pids: Vec<&str> = namespace_pids.split_whitespace().collect();
    namespace_pids.len() > 1 && namespace_pids.last() == Some(&"1")
}

/// Returns this process and its ancestors, which must never be killed.
fn ancestors() -> BTreeSet<i32> {
    let mut chain = BTreeSet::new();
    let mut pid = i32::try_from(std::process::id()).unwrap_or(1);
    while pid > 1 && chain.insert(pid) {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"));
        pid = parent.and_then(|text| text.trim().parse().ok()).unwrap_or(1);
    }
    chain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_mark_from_environment() {
        assert_eq!(parse_marker(b"A=1\0VALKEY_SANDBOX_MACHINE=x/w1\0B=2\0").as_deref(), Some("x/w1"));
        assert_eq!(parse_marker(b"OTHER_VALKEY_SANDBOX_MACHINE=x/w1\0"), None);
    }

    #[test]
    fn kills_only_marked_processes() {
        let marker_value = format!("test-{}/w1", std::process::id());
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .env(MARKER_VARIABLE, &marker_value)
            .spawn()
            .unwrap();
        let find =
            || marked_processes(&marker_value).into_iter().map(|process| process.pid).collect::<Vec<_>>();
        // `spawn` returns only when the child runs `sleep` and has its mark.
        assert_eq!(find(), [i32::try_from(child.id()).unwrap()]);
        assert_eq!(kill_all("test", Duration::from_secs(10), find).unwrap(), 1);
        assert!(!child.wait().unwrap().success());
    }

    #[test]
    fn never_kills_own_process() {
        let own = i32::try_from(std::process::id()).unwrap();
        assert!(ancestors().contains(&own));
        assert_eq!(kill_all("test", Duration::from_secs(1), || vec![own]).unwrap(), 0);
    }
}
