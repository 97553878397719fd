//! Starts and stops the machines of the sandbox. A machine is an init process with its own network,
//! mount and PID namespaces. When that process ends, the kernel kills all others of the machine.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::host::procfs;
use crate::instance::{Instance, MARK, Machine, write_atomically};
use crate::wait::wait_for;

/// The time until a killed machine has no processes left. The kernel kills all of them at once.
const END: Duration = Duration::from_secs(20);
/// The time until a started machine has its init process.
const START: Duration = Duration::from_secs(10);

/// The configuration of a machine, which its init process reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    /// An empty file system is mounted on each of these.
    pub(crate) empty: Vec<PathBuf>,
    /// Bind mounts as source and target, visible only on this machine.
    pub(crate) binds: Vec<(PathBuf, PathBuf)>,
    /// Files to remove at the start, which remain after a crash.
    pub(crate) stale: Vec<PathBuf>,
    /// The services to run.
    pub(crate) services: Vec<Service>,
}

/// A program that is restarted whenever it ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Service {
    /// Its name in messages.
    pub(crate) name: String,
    /// The program and its arguments.
    pub(crate) command: Vec<String>,
    /// The file to which its output is appended.
    pub(crate) log: PathBuf,
    /// Files that must exist before it is started.
    pub(crate) when: Vec<PathBuf>,
}

/// Returns whether the machine is running.
pub(crate) fn is_running(instance: &Instance, machine: Machine) -> bool {
    procfs::first_of(&instance.mark(&machine.to_string())).is_some()
}

/// Starts a machine that is not running. Its network namespace must exist.
///
/// # Errors
/// If its init process does not start.
pub(crate) fn start_machine(instance: &Instance, machine: Machine, description: &Description) -> Result<()> {
    let file = instance.path(format!("{machine}.json"));
    write_atomically(&file, &serde_json::to_vec_pretty(description)?)?;
    let log = instance.log(machine, "init");
    let mut command = Command::new("setsid");
    command
        .args(["nsenter".into(), format!("--net={}", instance.netns_path(machine).display())])
        .args(["unshare", "--mount", "--pid", "--fork", "--mount-proc"])
        .arg(own_program()?)
        .arg("machine")
        .arg(&file);
    spawn_detached(&mut command, instance, &machine.to_string(), &log)?;
    let mark = instance.mark(&machine.to_string());
    wait_for(&format!("the first process of {machine}"), START, || {
        procfs::first_of(&mark).map(drop).with_context(|| format!("not there yet: see {}", log.display()))
    })
}

/// Stops a machine as a power failure does.
///
/// # Errors
/// If a process survives SIGKILL.
pub(crate) fn kill_machine(instance: &Instance, machine: Machine) -> Result<()> {
    let mark = instance.mark(&machine.to_string());
    // With the init process, the kernel kills all others.
    procfs::kill_all(&format!("machine {machine}"), END, || procfs::first_of(&mark).into_iter().collect())?;
    Ok(())
}

/// Starts a program of the sandbox that keeps running when this one ends.
///
/// # Errors
/// If it cannot be started.
pub(crate) fn spawn_detached(
    command: &mut Command,
    instance: &Instance,
    part: &str,
    log: &Path,
) -> Result<()> {
    if let Some(parent) = log.parent() {
        fs::create_dir_all(parent)?;
    }
    let out = OpenOptions::new().create(true).append(true).open(log)?;
    let mut child = command
        .env(MARK, instance.mark(part))
        .env("PATH", format!("{}:{}", instance.path("bin").display(), search_path()))
        // Kubernetes collects garbage less often: CPU time is scarcer than memory.
        .env("GOGC", "300")
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(out.try_clone()?)
        .stderr(out)
        .spawn()
        .with_context(|| format!("cannot start {part}"))?;
    // Wait for the process, so that it does not stay a zombie as long as this program runs. Its
    // result is not needed.
    std::thread::spawn(move || child.wait());
    Ok(())
}

/// Returns the search path of the user, with the directories in which Debian keeps programs for
/// administrators.
pub(crate) fn search_path() -> String {
    let given = std::env::var("PATH").unwrap_or_default();
    format!("{given}:/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin")
}

/// Returns the path of the `sandbox` program. It is also found if another program of the same
/// build, such as a test, uses this library.
///
/// # Errors
/// If it is not near the running program.
pub(crate) fn own_program() -> Result<PathBuf> {
    let running = std::env::current_exe()?;
    running
        .ancestors()
        .skip(1)
        .take(3)
        .map(|dir| dir.join("sandbox"))
        .find(|path| path.is_file())
        .with_context(|| {
            format!(
                "there is no `sandbox` beside {}: cargo build --workspace --bin sandbox",
                running.display()
            )
        })
}
