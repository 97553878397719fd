//! Starts and stops the sandbox's machines. A machine is an init process with its own network, mount
//! and PID namespaces. When init exits, the kernel kills the machine's other processes.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::host::procfs;
use crate::instance::{Instance, MARKER_VARIABLE, Machine, write_atomically};
use crate::wait::wait_for;

/// Timeout for a killed machine's processes to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for a machine's init process to appear.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The configuration of a machine, which its init process reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MachineConfig {
    /// Directories to mount an empty tmpfs on.
    pub(crate) empty: Vec<PathBuf>,
    /// Bind mounts as source and target, visible only on this machine.
    pub(crate) binds: Vec<(PathBuf, PathBuf)>,
    /// Files that a crash may have left behind, removed at startup.
    pub(crate) stale: Vec<PathBuf>,
    /// The services to run.
    pub(crate) services: Vec<Service>,
}

/// A process that is restarted whenever it exits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Service {
    /// The name used in messages.
    pub(crate) name: String,
    /// The program and its arguments.
    pub(crate) command: Vec<String>,
    /// The file to which the service's output is appended.
    pub(crate) log: PathBuf,
    /// Files that must exist before the service is started.
    pub(crate) when: Vec<PathBuf>,
}

/// Returns whether the machine is running.
pub(crate) fn is_running(instance: &Instance, machine: Machine) -> bool {
    procfs::machine_init(&instance.marker_value(&machine.to_string())).is_some()
}

/// Starts a machine that is not running. Its network namespace must exist.
///
/// # Errors
/// If its init process does not start.
pub(crate) fn start_machine(instance: &Instance, machine: Machine, config: &MachineConfig) -> Result<()> {
    let file = instance.path(format!("{machine}.json"));
    write_atomically(&file, &serde_json::to_vec_pretty(config)?)?;
    let log = instance.log(machine, "init");
    let mut command = Command::new("setsid");
    command
        .args(["nsenter".into(), format!("--net={}", instance.netns_path(machine).display())])
        .args(["unshare", "--mount", "--pid", "--fork", "--mount-proc"])
        .arg(sandbox_binary()?)
        .arg("machine")
        .arg(&file);
    spawn_detached(&mut command, instance, &machine.to_string(), &log)?;
    let marker_value = instance.marker_value(&machine.to_string());
    wait_for(&format!("the init process of {machine}"), START_TIMEOUT, || {
        procfs::machine_init(&marker_value)
            .map(drop)
            .with_context(|| format!("not started yet: see {}", log.display()))
    })
}

/// Kills a machine abruptly, as a power failure would.
///
/// # Errors
/// If a process survives SIGKILL.
pub(crate) fn kill_machine(instance: &Instance, machine: Machine) -> Result<()> {
    let marker_value = instance.marker_value(&machine.to_string());
    // Killing init makes the kernel kill the rest of the PID namespace.
    procfs::kill_all(&format!("machine {machine}"), KILL_TIMEOUT, || {
        procfs::machine_init(&marker_value).into_iter().collect()
    })?;
    Ok(())
}

/// Starts a process that outlives the current one. Its environment marks it as `part` of this sandbox (a
/// machine or the API relay), so that later commands can find it.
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
        .env(MARKER_VARIABLE, instance.marker_value(part))
        .env("PATH", format!("{}:{}", instance.path("bin").display(), search_path()))
        // Run Go's garbage collector less often, because CPU is scarcer than memory here.
        .env("GOGC", "300")
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(out.try_clone()?)
        .stderr(out)
        .spawn()
        .with_context(|| format!("cannot start {part}"))?;
    // Reap the child in the background, so that it does not linger as a zombie.
    std::thread::spawn(move || child.wait());
    Ok(())
}

/// Returns the user's `PATH` plus the system directories, including `sbin`.
pub(crate) fn search_path() -> String {
    let user_path = std::env::var("PATH").unwrap_or_default();
    format!("{user_path}:/usr/local/sbin:/usr/sbin:/sbin:/usr/local/bin:/usr/bin:/bin")
}

/// Returns the path of the `sandbox` binary. This also works from other binaries in the same build,
/// such as tests.
///
/// # Errors
/// If it is not in the current executable's directory or the two directories above.
pub(crate) fn sandbox_binary() -> Result<PathBuf> {
    let current_exe = std::env::current_exe()?;
    current_exe
        .ancestors()
        .skip(1)
        .take(3)
        .map(|dir| dir.join("sandbox"))
        .find(|path| path.is_file())
        .with_context(|| {
            format!(
                "no `sandbox` binary next to {}: run cargo build --workspace --bin sandbox",
                current_exe.display()
            )
        })
}
