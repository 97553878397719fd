//! Removes a sandbox completely, whatever state it is in. Its resources are discovered from the kernel
//! rather than from recorded state.
//!
//! Kills every process that has the environment variable that marks it as part of this sandbox, or is in
//! one of its network namespaces or cgroups. Then removes its namespaces, mounts, cgroups and directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::mount::{MntFlags, umount2};

use crate::host::{cgroup, network, procfs, sysctl};
use crate::instance::Instance;
use crate::progress::Progress;

/// Timeout for all processes to exit after SIGKILL. Only the kernel can delay this.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// Removes the sandbox. Returns whether there was anything to remove.
///
/// # Errors
/// If a resource cannot be removed or still exists afterwards. The error identifies it.
pub(crate) fn remove_sandbox(instance: &Instance, progress: &Progress) -> Result<bool> {
    let _lock = instance.lock()?;
    let before = list_leftovers(instance);
    if before.is_empty() && !instance.dir().exists() {
        return Ok(false);
    }
    let step = progress.step("processes");
    let killed = procfs::kill_all("the sandbox", KILL_TIMEOUT, || processes(instance))?;
    step.done(format_args!("{killed} killed"));
    let step = progress.step("namespaces, mounts, cgroups");
    for path in network::list_namespaces(instance) {
        network::remove_namespace(&path)?;
    }
    for path in mounts(instance) {
        umount2(&path, MntFlags::MNT_DETACH).with_context(|| format!("cannot unmount {}", path.display()))?;
    }
    // A cgroup stays busy until the kernel has cleaned up its last process.
    crate::wait::wait_for("the cgroups to become empty", KILL_TIMEOUT, || cgroup::remove_all(instance))?;
    sysctl::restore_values(instance)?;
    if instance.dir().exists() {
        fs::remove_dir_all(instance.dir())
            .with_context(|| format!("cannot remove {}", instance.dir().display()))?;
    }
    let leftovers = list_leftovers(instance);
    if !leftovers.is_empty() {
        bail!("the sandbox left behind: {}", leftovers.join(", "));
    }
    step.done("");
    Ok(true)
}

/// Describes each of the sandbox's remaining kernel resources.
pub(crate) fn list_leftovers(instance: &Instance) -> Vec<String> {
    let mut leftovers: Vec<String> = processes(instance).iter().map(|pid| format!("process {pid}")).collect();
    leftovers.extend(
        network::list_namespaces(instance).iter().map(|path| format!("network namespace {}", path.display())),
    );
    leftovers.extend(mounts(instance).iter().map(|path| format!("mount {}", path.display())));
    leftovers
        .extend(cgroup::existing_cgroups(instance).iter().map(|path| format!("cgroup {}", path.display())));
    leftovers
}

/// Returns the next group of processes to kill. Init processes come first, since killing one takes down its
/// whole machine. Next come other processes with the sandbox's environment variable, and finally anything
/// left in the sandbox's network namespaces and cgroups.
fn processes(instance: &Instance) -> Vec<i32> {
    let marked = procfs::marked_processes(&instance.marker_value(""));
    let init_pids: Vec<i32> =
        marked.iter().filter(|process| process.is_init).map(|process| process.pid).collect();
    if !init_pids.is_empty() {
        return init_pids;
    }
    if !marked.is_empty() {
        return marked.into_iter().map(|process| process.pid).collect();
    }
    let namespaces = network::list_namespaces(instance);
    let mut pids = procfs::in_netns(namespaces.iter().map(PathBuf::as_path));
    pids.extend(cgroup::container_processes(instance));
    pids
}

/// Returns the mounts under the sandbox directory, innermost first. The machines' own mounts disappear
/// with their mount namespaces.
fn mounts(instance: &Instance) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mut mount_points: Vec<PathBuf> = table
        .lines()
        .filter_map(|line| line.split(' ').nth(4))
        .map(Path::new)
        .filter(|path| path.starts_with(instance.dir()))
        .map(Path::to_owned)
        .collect();
    mount_points.reverse();
    mount_points
}
