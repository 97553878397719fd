//! The cgroups of the workers: `valkey-sandbox/<instance>/<worker>` under every controller.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use crate::address::Worker;
use crate::host::procfs;
use crate::instance::{CGROUP, Instance};

const ROOT: &str = "/sys/fs/cgroup";
/// Limit for the end of processes after SIGKILL.
pub(crate) const END: Duration = Duration::from_secs(20);
/// The CPU shares of all Pods together with cgroup v1: those of the six workers of two sandboxes.
///
/// Each machine is a session, and the kernel's autogroups give every session 1024 shares. With
/// only 1024 for all Pods, a server on two saturated cores waits 4 to 9 ms for each time slice, and
/// seconds to accept a connection. With these shares it waits 0.6 ms.
const POD_SHARES: u32 = 6 * 1024;

/// Creates the cgroup of a worker: in every hierarchy with cgroup v1, or once with all controllers
/// enabled with v2.
///
/// # Errors
/// If the kernel rejects it.
pub(crate) fn ensure_worker_cgroup(instance: &Instance, worker: Worker) -> Result<()> {
    let below = instance.cgroup().join(worker.to_string());
    for hierarchy in hierarchy_roots() {
        let mut dir = hierarchy.clone();
        hand_down(&dir)?;
        for part in &below {
            dir.push(part);
            if !dir.is_dir() {
                fs::create_dir(&dir)
                    .with_context(|| format!("cannot create the cgroup {}", dir.display()))?;
                inherit_cpuset(&dir)?;
            }
            hand_down(&dir)?;
        }
        let shares = hierarchy.join(CGROUP).join("cpu.shares");
        if shares.exists() {
            fs::write(&shares, POD_SHARES.to_string())
                .with_context(|| format!("cannot write {}", shares.display()))?;
        }
    }
    Ok(())
}

/// Removes all cgroups of a sandbox. Their processes must have ended.
///
/// # Errors
/// If one is still in use.
pub(crate) fn remove_all(instance: &Instance) -> Result<usize> {
    let mut removed = 0;
    for hierarchy in hierarchy_roots() {
        removed += remove_tree(&hierarchy.join(instance.cgroup()))?;
        // The parent is shared by all instances. This succeeds only for the last one.
        let _ = fs::remove_dir(hierarchy.join(CGROUP));
    }
    Ok(removed)
}

/// Removes the cgroups of a worker's Pods, as a restart of a real machine does.
///
/// # Errors
/// If one is still in use.
pub(crate) fn remove_pods(instance: &Instance, worker: Worker) -> Result<()> {
    let below = instance.cgroup().join(worker.to_string()).join("kubepods");
    hierarchy_roots().iter().try_for_each(|hierarchy| remove_tree(&hierarchy.join(&below)).map(drop))
}

/// Returns the existing cgroups of the sandbox.
pub(crate) fn existing_cgroups(instance: &Instance) -> Vec<PathBuf> {
    let paths = hierarchy_roots().into_iter().map(|hierarchy| hierarchy.join(instance.cgroup()));
    paths.filter(|path| path.is_dir()).collect()
}

/// Returns all processes in the cgroups of a sandbox: its containers, in any network.
pub(crate) fn container_processes(instance: &Instance) -> Vec<i32> {
    let mut found: Vec<i32> = Vec::new();
    for hierarchy in hierarchy_roots() {
        collect(&hierarchy.join(instance.cgroup()), &mut found);
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Returns the cgroup of each Pod on a worker, with the UID of the Pod.
pub(crate) fn pod_cgroups(instance: &Instance, worker: Worker) -> Vec<(String, PathBuf)> {
    let below = instance.cgroup().join(worker.to_string()).join("kubepods");
    let classes = |root: PathBuf| ["burstable", "besteffort", ""].map(|class| root.join(&below).join(class));
    let groups = hierarchy_roots().into_iter().flat_map(classes).flat_map(|class| children(&class));
    groups.filter_map(|dir| Some((dir.file_name()?.to_str()?.strip_prefix("pod")?.to_owned(), dir))).collect()
}

/// Kills all processes in a cgroup and below it. `what` names them in the error.
///
/// # Errors
/// If one survives.
pub(crate) fn kill_all(what: &str, dir: &Path) -> Result<()> {
    let find = || {
        let mut found = Vec::new();
        collect(dir, &mut found);
        found
    };
    procfs::kill_all(what, END, find).map(drop)
}

fn collect(dir: &Path, found: &mut Vec<i32>) {
    let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    found.extend(text.lines().filter_map(|line| line.parse::<i32>().ok()));
    for child in children(dir) {
        collect(&child, found);
    }
}

/// Removes a cgroup and those below it, and returns their number.
///
/// # Errors
/// If one is still in use.
pub(crate) fn remove_tree(dir: &Path) -> Result<usize> {
    if !dir.is_dir() {
        return Ok(0);
    }
    let mut removed = 0;
    for child in children(dir) {
        removed += remove_tree(&child)?;
    }
    match fs::remove_dir(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove the cgroup {}", dir.display()))
        }
        _ => Ok(removed + 1),
    }
}

/// Returns the CPU time of a Pod in seconds, for any quality-of-service class and cgroup
/// version.
///
/// # Errors
/// If the Pod has no cgroup on this worker.
pub(crate) fn pod_cpu_seconds(instance: &Instance, worker: Worker, uid: &str) -> Result<f64> {
    for (_, pod) in pod_cgroups(instance, worker).into_iter().filter(|(found, _)| found == uid) {
        let used = |file: &str| fs::read_to_string(pod.join(file)).ok();
        if let Some(ns) = used("cpuacct.usage") {
            return Ok(Duration::from_nanos(ns.trim().parse()?).as_secs_f64());
        }
        let stat = used("cpu.stat").unwrap_or_default();
        if let Some(us) = stat.lines().find_map(|line| line.strip_prefix("usage_usec ")) {
            return Ok(Duration::from_micros(us.trim().parse()?).as_secs_f64());
        }
    }
    bail!("Pod {uid} has no cgroup on {worker}")
}

/// What the kernel knows about the memory of a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodMemory {
    /// The largest share of its limit that it has used. `None` without a limit, and with cgroup v2
    /// before Linux 5.19.
    pub peak_percent: Option<u64>,
    /// How many of its processes were killed for memory.
    pub kills: u64,
}

/// Returns the memory of a Pod, for any cgroup version; `None` if it has no cgroup on this worker.
pub(crate) fn pod_memory(instance: &Instance, worker: Worker, uid: &str) -> Option<PodMemory> {
    /// With cgroup v1, no limit is a number near 2^63.
    const UNLIMITED: u64 = 1 << 62;
    let mut groups = pod_cgroups(instance, worker).into_iter().filter(|(found, _)| found == uid);
    let (own_kills, pod) = groups.find_map(|(_, dir)| Some((oom_kills(&dir)?, dir)))?;
    let limit = read_bytes(&pod, ["memory.limit_in_bytes", "memory.max"])
        .filter(|limit| (1..UNLIMITED).contains(limit));
    let peak = read_bytes(&pod, ["memory.max_usage_in_bytes", "memory.peak"]);
    Some(PodMemory {
        peak_percent: peak.zip(limit).map(|(peak, limit)| peak * 100 / limit),
        // cgroup v1 counts a kill only for the container, v2 also for its Pod.
        kills: own_kills.max(children(&pod).iter().filter_map(|dir| oom_kills(dir)).sum()),
    })
}

/// Returns how many processes of a cgroup the kernel has killed for lack of memory.
fn oom_kills(dir: &Path) -> Option<u64> {
    let events = read_either(dir, ["memory.oom_control", "memory.events"])?;
    events.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

fn read_bytes(dir: &Path, files: [&str; 2]) -> Option<u64> {
    read_either(dir, files)?.trim().parse().ok()
}

/// Reads the file of cgroup v1 or that of v2, whichever exists.
fn read_either(dir: &Path, files: [&str; 2]) -> Option<String> {
    files.iter().find_map(|file| fs::read_to_string(dir.join(file)).ok())
}

fn children(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let dirs = entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    dirs.map(|entry| entry.path()).collect()
}

/// Returns the roots of all hierarchies: a single one with cgroup v2, one per controller with v1.
pub(crate) fn hierarchy_roots() -> Vec<PathBuf> {
    if is_v2(Path::new(ROOT)) {
        return vec![PathBuf::from(ROOT)];
    }
    // Some entries are links to a hierarchy that several controllers share. They are not
    // directories.
    let mut found = children(Path::new(ROOT));
    found.retain(|path| path.join("cgroup.procs").exists());
    found.sort();
    found
}

fn is_v2(dir: &Path) -> bool {
    dir.join("cgroup.controllers").exists()
}

/// Enables all controllers for the children of a cgroup, which cgroup v2 requires.
fn hand_down(dir: &Path) -> Result<()> {
    if !is_v2(dir) {
        return Ok(());
    }
    let all = fs::read_to_string(dir.join("cgroup.controllers"))?;
    let words: Vec<String> = all.split_whitespace().map(|name| format!("+{name}")).collect();
    fs::write(dir.join("cgroup.subtree_control"), words.join(" "))
        .with_context(|| format!("cannot delegate cgroup controllers in {}", dir.display()))
}

/// Copies the cpuset of the parent. With cgroup v1, a new cpuset is empty and accepts no process.
fn inherit_cpuset(dir: &Path) -> Result<()> {
    let Some(parent) = dir.parent() else { return Ok(()) };
    for name in ["cpuset.cpus", "cpuset.mems"] {
        let file = dir.join(name);
        if !is_v2(dir) && file.exists() && fs::read_to_string(&file)?.trim().is_empty() {
            fs::write(&file, fs::read_to_string(parent.join(name))?)?;
        }
    }
    Ok(())
}
