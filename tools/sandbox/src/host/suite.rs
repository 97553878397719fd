//! Tracks the processes that a test suite run starts outside its sandboxes: compilers, tests and their
//! servers. Leftovers from a killed run would hold addresses, locks and CPU that the next run needs.
//!
//! They are tracked with a cgroup. An environment variable would not work, because Valkey overwrites
//! its environment with its process title.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::host::{background, cgroup};
use crate::wait::wait_for;

/// The cgroup name prefix.
const CGROUP_PREFIX: &str = "valkey-sandbox-suite";

/// A test suite run. Until it is dropped, it includes this process and every process that it starts.
pub struct SuiteCgroup {
    group: PathBuf,
}

impl SuiteCgroup {
    /// Kills any processes left by an earlier run on the named sandbox, and begins a new run.
    ///
    /// # Errors
    /// If a process survives SIGKILL, or the user may not create cgroups.
    pub fn begin(name: &str) -> Result<Self> {
        end_leftover_run(name)?;
        Ok(Self { group: join(name, std::process::id())? })
    }
}

impl Drop for SuiteCgroup {
    fn drop(&mut self) {
        // Move this process to the parent cgroup, so that the run's cgroup can be removed. If this fails,
        // the next run removes it.
        let _ = fs::write(self.group.with_file_name("cgroup.procs"), std::process::id().to_string());
        let _ = fs::remove_dir(&self.group);
    }
}

/// Moves a process into the run's cgroup and returns its path. With cgroup v1, this uses the `pids`
/// hierarchy, which does not affect scheduling.
fn join(name: &str, pid: u32) -> Result<PathBuf> {
    let roots = cgroup::hierarchy_roots();
    let root =
        roots.iter().find(|root| root.ends_with("pids")).or(roots.last()).context("there are no cgroups")?;
    let group = root.join(format!("{CGROUP_PREFIX}-{name}"));
    fs::create_dir_all(&group)
        .and_then(|()| fs::write(group.join("cgroup.procs"), pid.to_string()))
        .with_context(|| format!("cannot use the cgroup {}: run this as root", group.display()))?;
    Ok(group)
}

/// Kills leftover processes from a run on the named sandbox, and removes its cgroups.
///
/// # Errors
/// If a process survives SIGKILL.
pub fn end_leftover_run(name: &str) -> Result<()> {
    let groups_in = |root: PathBuf| {
        [CGROUP_PREFIX, background::CGROUP_PREFIX].map(|kind| root.join(format!("{kind}-{name}")))
    };
    for group in cgroup::hierarchy_roots().into_iter().flat_map(groups_in).filter(|group| group.is_dir()) {
        cgroup::kill_all("an earlier run of the test suite", &group)?;
        // A cgroup stays busy until the kernel has cleaned up its last process.
        wait_for("a cgroup to become empty", cgroup::KILL_TIMEOUT, || cgroup::remove_tree(&group))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::process::{Child, Command, Stdio};

    use super::*;

    /// Starts a shell in the run's cgroup, with a child that has an empty environment.
    fn run(name: &str) -> Child {
        let mut shell = Command::new("sh");
        shell.args(["-c", "read -r _; env -i sleep 600 & echo; wait"]);
        let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        join(name, shell.id()).unwrap();
        shell.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        shell.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        shell
    }

    #[test]
    #[ignore = "needs root"]
    fn kills_only_own_leftover_processes() {
        let name = format!("test-{}", std::process::id());
        let other_name = format!("{name}-2");
        let (mut killed, mut other) = (run(&name), run(&other_name));
        killed.kill().unwrap();
        killed.wait().unwrap();
        let began = std::time::Instant::now();
        end_leftover_run(&name).unwrap();
        // The pipe only reaches EOF once the orphaned child has exited too.
        assert_eq!(killed.stdout.unwrap().read(&mut [0]).unwrap(), 0);
        assert!(began.elapsed().as_secs() < 300, "the orphan was not killed");
        assert!(other.try_wait().unwrap().is_none());
        end_leftover_run(&other_name).unwrap();
        assert!(!other.wait().unwrap().success());
    }
}
