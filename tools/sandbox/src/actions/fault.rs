//! Injects faults: powers off workers, signals processes and drops Pod traffic.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use crate::actions::up;
use crate::address::{IpFamily, Worker};
use crate::command::run_for_stdout;
use crate::components::cluster;
use crate::host::{cgroup, machine, network, procfs};
use crate::instance::{Instance, Machine};
use crate::progress::Step;
use crate::wait;

/// Timeout for `iptables` and `mount` commands.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the kernel may take to clean up the killed containers.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);

/// Identifies a container in a Pod.
#[derive(Debug, Clone, Copy)]
pub struct Container<'a> {
    /// The pod's namespace.
    pub namespace: &'a str,
    /// The pod's name.
    pub pod: &'a str,
    /// The container's name in the pod.
    pub name: &'a str,
}

/// Simulates a power failure by disconnecting a worker and then killing its processes. In the opposite
/// order, peers would see their connections close.
///
/// # Errors
/// If there is no such worker, or a process survives SIGKILL.
pub(crate) fn power_off(instance: &Instance, worker: Worker) -> Result<()> {
    let _lock = instance.lock()?;
    network::set_link_up(instance, worker, false)?;
    machine::kill_machine(instance, Machine::Worker(worker))?;
    wait::wait_for("the cgroups to become empty", CLEANUP_TIMEOUT, || cgroup::remove_pods(instance, worker))
}

/// Starts the worker again and waits until it is Ready.
///
/// # Errors
/// If it is not Ready in time.
pub(crate) fn power_on(instance: &Instance, worker: Worker, family: IpFamily, step: &Step) -> Result<()> {
    let _lock = instance.lock()?;
    let since = up::start_worker(instance, worker, family)?;
    cluster::wait_workers(instance, &[(worker, since)], step)
        .map_err(|error| crate::actions::logs::with_tail(instance, &error, &format!("{worker}-kubelet")))
}

/// Makes the worker assign this address to its next Pod, if it is free. The IP allocator hands out addresses
/// in order, so this records the preceding address as the last one reserved.
///
/// # Errors
/// If the allocator's state file cannot be written.
pub(crate) fn set_next_pod_ip(instance: &Instance, worker: Worker, address: IpAddr) -> Result<()> {
    let previous_ip: IpAddr = match address {
        IpAddr::V4(ip) => Ipv4Addr::from(u32::from(ip).saturating_sub(1)).into(),
        IpAddr::V6(ip) => Ipv6Addr::from(u128::from(ip).saturating_sub(1)).into(),
    };
    let file = instance.worker(worker).join("addresses/pods/last_reserved_ip.0");
    std::fs::write(&file, previous_ip.to_string()).with_context(|| format!("cannot write {}", file.display()))
}

/// A running container, identified by its containerd ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningContainer {
    id: String,
}

impl RunningContainer {
    /// Returns the resident memory of the container's init process, in KiB.
    ///
    /// # Errors
    /// If the container is no longer running.
    pub fn resident_kibibytes(&self) -> Result<u32> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.init_process()?))?;
        let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
        Ok(resident.context("the process status has no VmRSS line")?.trim().parse()?)
    }

    /// Returns the number of file descriptors that the container's init process has open.
    ///
    /// # Errors
    /// If the container is no longer running.
    pub fn open_files(&self) -> Result<usize> {
        Ok(std::fs::read_dir(format!("/proc/{}/fd", self.init_process()?))?.count())
    }

    /// Returns the bytes that the container's Pod has sent over the network, including packet headers.
    ///
    /// # Errors
    /// If the container is no longer running.
    pub fn sent_bytes(&self) -> Result<f64> {
        let devices = std::fs::read_to_string(format!("/proc/{}/net/dev", self.init_process()?))?;
        // Eight counters for received packets come first.
        let sent =
            devices.lines().find_map(|line| line.trim().strip_prefix("eth0:")?.split_whitespace().nth(8));
        Ok(sent.context("the Pod has no interface eth0")?.parse()?)
    }

    /// Overwrites the next instruction of the container's init process with an illegal one, so that it really crashes.
    /// A signal would not do, because PID 1 survives the one with which Valkey ends its crash report.
    ///
    /// # Errors
    /// If the container is no longer running, or its init process is not waiting in a system call just now.
    pub fn corrupt_code(&self) -> Result<()> {
        let pid = self.init_process()?;
        let system_call = std::fs::read_to_string(format!("/proc/{pid}/syscall"))?;
        let (_, address) = system_call.trim().rsplit_once(" 0x").context("the process is running")?;
        let memory = std::fs::File::options().write(true).open(format!("/proc/{pid}/mem"))?;
        // These bytes are no instruction on x86-64 or arm64. Only this process's copy of the page changes.
        Ok(memory.write_all_at(&[0xff; 4], u64::from_str_radix(address, 16)?)?)
    }

    fn init_process(&self) -> Result<i32> {
        let pid = procfs::container_init(&self.id);
        pid.with_context(|| format!("container {} is no longer running", self.id))
    }
}

/// Finds a container on its worker.
///
/// # Errors
/// If it is not running.
pub(crate) async fn find_container(client: Client, container: &Container<'_>) -> Result<RunningContainer> {
    let Container { namespace, pod, name } = container;
    let pod_object = Api::<Pod>::namespaced(client, namespace).get(pod).await?;
    let containers = pod_object.status.and_then(|status| status.container_statuses).unwrap_or_default();
    let id = containers
        .iter()
        .find(|status| status.name == *name)
        .and_then(|status| status.container_id.as_deref());
    let id = id.with_context(|| format!("{pod} has no running container {name}"))?;
    Ok(RunningContainer { id: id.trim_start_matches("containerd://").to_owned() })
}

/// Signals a container's init process directly, because the API server and containerd are slow on a
/// busy host.
///
/// # Errors
/// If the container is no longer running.
pub(crate) fn signal_container(container: &RunningContainer, signal: Signal) -> Result<()> {
    nix::sys::signal::kill(Pid::from_raw(container.init_process()?), signal)
        .with_context(|| format!("cannot send {signal} to container {}", container.id))
}

/// Suspends or resumes a control plane component. While suspended, it accepts connections but does not
/// respond.
///
/// # Errors
/// If the component is not running.
pub(crate) fn set_suspended(instance: &Instance, component: &str, suspend: bool) -> Result<()> {
    let netns = instance.netns_path(Machine::Control);
    let control_pids = procfs::in_netns([netns.as_path()]);
    let component_pids: Vec<i32> =
        control_pids.into_iter().filter(|pid| procfs::program_name(*pid) == component).collect();
    ensure!(!component_pids.is_empty(), "{component} is not running on the control plane");
    for pid in component_pids {
        let signal = if suspend { Signal::SIGSTOP } else { Signal::SIGCONT };
        nix::sys::signal::kill(Pid::from_raw(pid), signal)
            .with_context(|| format!("cannot signal {component}"))?;
    }
    Ok(())
}

/// Adds or removes firewall rules that reset TCP connections on these ports between a worker's Pods and
/// all other machines.
///
/// # Errors
/// If there is no rule to remove.
pub(crate) fn set_rejecting(instance: &Instance, worker: Worker, ports: &[u16], rejects: bool) -> Result<()> {
    let action = if rejects { "-I" } else { "-D" };
    let configuration = instance.configuration()?.context("the sandbox is gone")?;
    let program = if configuration.ip_family.primary().api().is_ipv6() { "ip6tables" } else { "iptables" };
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    for direction in ["-i", "-o"] {
        let mut rule = network::command_inside(instance, Machine::Worker(worker), program);
        rule.args(["-w", "5", action, "FORWARD", direction, "eth0", "-p", "tcp"]);
        rule.args(["-m", "multiport", "--ports", &ports.join(",")]);
        rule.args(["-j", "REJECT", "--reject-with", "tcp-reset"]);
        run_for_stdout(rule.env("PATH", machine::search_path()), COMMAND_TIMEOUT)?;
    }
    Ok(())
}

/// Mounts a tmpfs of the given size on a directory in one worker's mount namespace.
///
/// # Errors
/// If the worker is not running, or the directory does not exist.
pub(crate) fn mount_small_disk(instance: &Instance, worker: Worker, folder: &Path, bytes: u64) -> Result<()> {
    let init = procfs::machine_init(&instance.marker_value(&Machine::Worker(worker).to_string()));
    let mut mount = Command::new("nsenter");
    mount.arg(format!("--target={}", init.with_context(|| format!("{worker} is not running"))?));
    mount.args(["--mount", "mount", "-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"]).arg(folder);
    run_for_stdout(&mut mount, COMMAND_TIMEOUT).map(drop)
}

/// Adds or removes firewall rules that drop all packets to and from a Pod. If a port is given, only packets
/// with that destination port are dropped, in both directions. The Pod and the kubelet keep running.
///
/// # Errors
/// If there is no such worker, or no rule to remove.
pub(crate) fn set_isolated(
    instance: &Instance,
    worker: Worker,
    (pod, port): (IpAddr, Option<u16>),
    drops: bool,
) -> Result<()> {
    let action = if drops { "-I" } else { "-D" };
    let program = if pod.is_ipv6() { "ip6tables" } else { "iptables" };
    let port = port.map(|port| port.to_string());
    let port_filter = port.iter().flat_map(|port| ["-p", "tcp", "--dport", port.as_str()]);
    let port_filter: Vec<&str> = port_filter.collect();
    for side in ["-s", "-d"] {
        let mut rule = network::command_inside(instance, Machine::Worker(worker), program);
        rule.args(["-w", "5", action, "FORWARD", side, &pod.to_string()])
            .args(&port_filter)
            .args(["-j", "DROP"]);
        run_for_stdout(rule.env("PATH", machine::search_path()), COMMAND_TIMEOUT)?;
    }
    Ok(())
}
