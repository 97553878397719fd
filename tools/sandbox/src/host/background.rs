//! Commands that get only the CPU time that everything else leaves.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::host::cgroup;

/// Beginning of the name of the cgroup.
pub(crate) const GROUP: &str = "valkey-sandbox-background";
/// Files that make a cgroup the last to get the CPU, with their values: in Linux 5.15 and
/// later, then those of cgroup v2 and v1. A cgroup with none of them belongs to another controller.
const LAST: [(&str, &str); 3] = [("cpu.idle", "1"), ("cpu.weight", "1"), ("cpu.shares", "2")];
/// Joins the cgroup, and becomes the program.
const JOIN: &str = r#"echo $$ > "$0" && exec "$@""#;

/// A cgroup for such commands. It is removed on drop, once they have ended.
pub struct Background {
    group: Option<PathBuf>,
}

impl Background {
    /// Creates the cgroup of this name. Where that is not possible, commands run as usual.
    pub fn new(name: &str) -> Self {
        let group = format!("{GROUP}-{name}");
        Self { group: cgroup::hierarchy_roots().into_iter().find_map(|root| create(&root.join(&group))) }
    }

    /// Returns a command that does the same in the cgroup.
    #[must_use]
    pub fn command(&self, command: Command) -> Command {
        let Some(group) = &self.group else { return command };
        let mut slow = Command::new("sh");
        slow.args(["-c", JOIN]).arg(group.join("cgroup.procs"));
        slow.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => slow.env(name, value),
                None => slow.env_remove(name),
            };
        }
        if let Some(folder) = command.get_current_dir() {
            slow.current_dir(folder);
        }
        slow
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // This fails while a process is left, for example of a run that was stopped.
        let _ = self.group.as_ref().map(fs::remove_dir);
    }
}

fn create(group: &Path) -> Option<PathBuf> {
    fs::create_dir_all(group).ok()?;
    if LAST
        .iter()
        .any(|(file, value)| group.join(file).exists() && fs::write(group.join(file), value).is_ok())
    {
        return Some(group.to_owned());
    }
    // Only an empty cgroup can be removed, and this one is.
    let _ = fs::remove_dir(group);
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_in_the_background_is_the_same_command() {
        let mut command = Command::new("printf");
        command.arg("%s in %s").args(["a b", "c"]).env("A", "1").current_dir("/");
        let group = std::env::temp_dir().join(format!("background-{}", std::process::id()));
        fs::create_dir_all(&group).unwrap();
        let output = Background { group: Some(group.clone()) }.command(command).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "a b in c");
        let joined = fs::read_to_string(group.join("cgroup.procs")).unwrap();
        assert!(joined.trim().parse::<u32>().is_ok(), "{joined}");
        fs::remove_dir_all(&group).unwrap();
    }

    #[test]
    fn commands_run_wherever_the_cgroup_can_be_created_or_not() {
        let mut command = Command::new("cat");
        command.arg("/proc/self/cgroup");
        let background = Background::new("unit-test");
        let output = background.command(command).output().unwrap();
        let joined = String::from_utf8_lossy(&output.stdout).contains("valkey-sandbox-background-unit-test");
        assert_eq!(joined, background.group.is_some(), "{output:?}");
    }
}
