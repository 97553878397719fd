//! Runs commands at idle CPU priority.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::host::cgroup;

/// The cgroup name prefix.
pub(crate) const CGROUP_PREFIX: &str = "valkey-sandbox-background";
/// Settings that give a cgroup the lowest CPU priority, in order of preference: for Linux 5.15 and
/// later, for cgroup v2, and for cgroup v1. If none exists, the hierarchy has no CPU controller.
const LOWEST_PRIORITY: [(&str, &str); 3] = [("cpu.idle", "1"), ("cpu.weight", "1"), ("cpu.shares", "2")];
/// A shell script that joins a cgroup by writing its PID to the file `$0`, and then execs its arguments.
const JOIN_SCRIPT: &str = r#"echo $$ > "$0" && exec "$@""#;

/// A low-priority cgroup. It is removed on drop if its commands have exited.
pub struct LowPriorityCgroup {
    group: Option<PathBuf>,
}

impl LowPriorityCgroup {
    /// Creates the named cgroup. If that fails, commands run at normal priority.
    pub fn new(name: &str) -> Self {
        let group = format!("{CGROUP_PREFIX}-{name}");
        Self { group: cgroup::hierarchy_roots().into_iter().find_map(|root| create(&root.join(&group))) }
    }

    /// Wraps a command so that it runs in the cgroup.
    #[must_use]
    pub fn command(&self, command: Command) -> Command {
        let Some(group) = &self.group else { return command };
        let mut wrapped = Command::new("sh");
        wrapped.args(["-c", JOIN_SCRIPT]).arg(group.join("cgroup.procs"));
        wrapped.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => wrapped.env(name, value),
                None => wrapped.env_remove(name),
            };
        }
        if let Some(folder) = command.get_current_dir() {
            wrapped.current_dir(folder);
        }
        wrapped
    }
}

impl Drop for LowPriorityCgroup {
    fn drop(&mut self) {
        // This fails if a process remains, for example after an interrupted run.
        let _ = self.group.as_ref().map(fs::remove_dir);
    }
}

/// Creates a cgroup with the lowest CPU priority. Returns `None` if this hierarchy does not allow that.
fn create(group: &Path) -> Option<PathBuf> {
    fs::create_dir_all(group).ok()?;
    if LOWEST_PRIORITY
        .iter()
        .any(|(file, value)| group.join(file).exists() && fs::write(group.join(file), value).is_ok())
    {
        return Some(group.to_owned());
    }
    // This hierarchy cannot lower the CPU priority, so remove the unused cgroup.
    let _ = fs::remove_dir(group);
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapper_preserves_command() {
        let mut command = Command::new("printf");
        command.arg("%s in %s").args(["a b", "c"]).env("A", "1").current_dir("/");
        let group = std::env::temp_dir().join(format!("background-{}", std::process::id()));
        fs::create_dir_all(&group).unwrap();
        let output = LowPriorityCgroup { group: Some(group.clone()) }.command(command).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "a b in c");
        let joined = fs::read_to_string(group.join("cgroup.procs")).unwrap();
        assert!(joined.trim().parse::<u32>().is_ok(), "{joined}");
        fs::remove_dir_all(&group).unwrap();
    }

    #[test]
    fn runs_with_or_without_cgroup() {
        let mut command = Command::new("cat");
        command.arg("/proc/self/cgroup");
        let background = LowPriorityCgroup::new("unit-test");
        let output = background.command(command).output().unwrap();
        let joined = String::from_utf8_lossy(&output.stdout).contains("valkey-sandbox-background-unit-test");
        assert_eq!(joined, background.group.is_some(), "{output:?}");
    }
}
