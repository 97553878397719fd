//! Temporarily enforces `NetworkPolicies` on the workers. Enforcement is off by default, because policies
//! would block the tests' own connections and every new Pod would trigger a rewrite of the iptables rules.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::address::IpFamily;
use crate::command::run_for_stdout;
use crate::components::kubeconfig::kubeconfig_path;
use crate::host::machine::search_path;
use crate::host::network::command_inside;
use crate::instance::{Instance, Machine};

/// The `filter` table chains to which kube-router adds its jump rules.
const CHAINS: [&str; 3] = ["INPUT", "FORWARD", "OUTPUT"];
/// Timeout for an iptables command, which may have to wait for kube-proxy's lock.
const IPTABLES_TIMEOUT: Duration = Duration::from_secs(30);

/// The kube-router processes that enforce the policies, one per worker. Dropping this stops them and allows
/// all traffic again.
pub struct PolicyEnforcer {
    instance: Instance,
    running: Vec<(Machine, Child)>,
}

impl PolicyEnforcer {
    /// Starts kube-router's policy controller on each machine, for IPv4 only. Its rules take effect within
    /// seconds.
    pub(crate) fn start(
        instance: &Instance,
        program: &Path,
        machines: impl Iterator<Item = Machine>,
    ) -> Result<Self> {
        let mut enforcer = Self { instance: instance.clone(), running: Vec::new() };
        for machine in machines {
            let log = File::create(instance.log(machine, "network-policies"))?;
            let mut command = command_inside(instance, machine, program);
            command
                .arg(format!("--kubeconfig={}", kubeconfig_path(instance, "admin").display()))
                .arg(format!("--hostname-override={machine}"))
                .arg(format!("--service-cluster-ip-range={}", IpFamily::Ipv4.primary().services))
                .env("PATH", search_path())
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log);
            enforcer.running.push((machine, command.spawn().context("cannot start the policy controller")?));
        }
        Ok(enforcer)
    }
}

impl Drop for PolicyEnforcer {
    fn drop(&mut self) {
        for (machine, child) in &mut self.running {
            // These calls only fail if the controller has already exited.
            let _ = child.kill();
            let _ = child.wait();
            if let Err(error) = remove_jumps(&self.instance, *machine) {
                eprintln!("{machine} still enforces NetworkPolicies; run sandbox down: {error:#}");
            }
        }
    }
}

/// Disables enforcement by removing the jumps to kube-router's chains.
fn remove_jumps(instance: &Instance, machine: Machine) -> Result<()> {
    let iptables = |arguments: &[&str]| {
        let mut command = command_inside(instance, machine, "iptables");
        run_for_stdout(command.arg("-w").args(arguments).env("PATH", search_path()), IPTABLES_TIMEOUT)
    };
    for chain in CHAINS {
        let listed = iptables(&["-S", chain])?;
        // Line 0 is the chain's policy, so a line's index equals its 1-based rule number.
        if let Some(number) =
            listed.lines().position(|rule| rule.ends_with(&format!("-j KUBE-ROUTER-{chain}")))
        {
            iptables(&["-D", chain, &number.to_string()])?;
        }
    }
    Ok(())
}
