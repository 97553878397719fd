//! Makes a running sandbox imitate the networking of another Kubernetes platform, such as GKE.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::address::Worker;
use crate::command::run_for_stdout;
use crate::components::platform::Platform;
use crate::components::{addons, kube_proxy, kubectl};
use crate::host::{machine, procfs};
use crate::instance::{Instance, Machine, SandboxConfig, write_atomically};
use crate::programs::packages;
use crate::progress::Progress;
use crate::wait::wait_for;

const TIMEOUT: Duration = Duration::from_mins(2);

/// Reverts the previous platform's settings and applies this platform's.
///
/// # Errors
/// If the host or the Kubernetes version does not support the platform.
pub(crate) fn imitate(
    instance: &Instance,
    configuration: &SandboxConfig,
    platform: Platform,
    progress: &Progress,
) -> Result<()> {
    if let Some(reason) = platform.unsupported_reason() {
        bail!("{reason}");
    }
    if platform == Platform::Nftables && !Path::new("/usr/sbin/nft").exists() {
        packages::install(&["nftables"], progress)?;
    }
    let previous = Platform::of(instance);
    write_atomically(&Platform::file(instance), &serde_json::to_vec(&platform)?)?;
    let kubectl =
        |line: &str| run_for_stdout(kubectl::admin_command(instance).args(line.split(' ')), TIMEOUT);
    if previous.proxy_flag() != platform.proxy_flag() {
        restart_proxies(instance, configuration, platform.proxy_flag())?;
    }
    if [previous, platform].contains(&Platform::KubeDns) {
        addons::apply_dns(instance, configuration.ip_family.primary().dns_service)?;
        kubectl("rollout restart -n kube-system daemonset/coredns")?;
        kubectl("rollout status -n kube-system daemonset/coredns")?;
    }
    if platform == Platform::RestrictedSlices {
        addons::restrict_slices(instance)?;
    } else if previous == Platform::RestrictedSlices {
        kubectl("delete validatingadmissionpolicybinding,validatingadmissionpolicy restricted-slices")?;
    }
    Ok(())
}

/// Restarts every kube-proxy with this flag. At startup, kube-proxy removes any rules left by other
/// modes.
fn restart_proxies(instance: &Instance, configuration: &SandboxConfig, flag: &str) -> Result<()> {
    write_atomically(&instance.path(kube_proxy::EXTRA_FLAGS_FILE), flag.as_bytes())?;
    let machines = Worker::first(configuration.workers).map(Machine::Worker).chain([Machine::Control]);
    let mut restarted = Vec::new();
    for machine in machines.filter(|machine| machine::is_running(instance, *machine)) {
        restarted.push((machine, count_starts(instance, machine)?));
        // kube-proxy may not be running, if the host does not support its previous proxy mode. The machine's
        // init process restarts it in either case.
        if let Ok(pid) = proxy_process(instance, machine) {
            kill(pid, Signal::SIGKILL)?;
        }
    }
    for (machine, starts) in restarted {
        wait_for(&format!("kube-proxy on {machine}"), TIMEOUT, || {
            ensure!(
                count_starts(instance, machine)? > starts,
                "see {}",
                instance.log(machine, "kube-proxy").display()
            );
            Ok(())
        })?;
        let command =
            std::fs::read_to_string(format!("/proc/{}/cmdline", proxy_process(instance, machine)?))?;
        ensure!(
            command.contains(flag),
            "this sandbox was started by an older version: run `cargo sandbox down`"
        );
    }
    Ok(())
}

/// Returns how often the machine's kube-proxy has finished starting, according to its log.
fn count_starts(instance: &Instance, machine: Machine) -> Result<usize> {
    let log = std::fs::read_to_string(instance.log(machine, "kube-proxy"))?;
    Ok(log
        .lines()
        .filter(|line| line.contains("Caches are synced") && line.contains("endpoint slice"))
        .count())
}

/// Returns the PID of a machine's kube-proxy.
///
/// # Errors
/// If it is not running.
pub(crate) fn proxy_process(instance: &Instance, machine: Machine) -> Result<Pid> {
    let mut pids = procfs::in_netns([instance.netns_path(machine).as_path()]).into_iter();
    let proxy_pid = pids.find(|pid| procfs::program_name(*pid) == "kube-proxy");
    proxy_pid.map(Pid::from_raw).with_context(|| format!("kube-proxy is not running on {machine}"))
}
