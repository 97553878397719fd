//! Enforces `NetworkPolicies` on the workers for a while. The sandbox does not do so by default, because
//! tests connect to Pods from outside of any policy, and each new Pod would cost a rewrite of the rules.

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

/// The chains of the table `filter` from which kube-router jumps into its own.
const CHAINS: [&str; 3] = ["INPUT", "FORWARD", "OUTPUT"];
/// Limit for one command of iptables, which may wait for kube-proxy.
const LIMIT: Duration = Duration::from_secs(30);

/// The controllers of all workers. When it is dropped, they end and all connections work again.
pub struct PolicyEnforcer {
    instance: Instance,
    running: Vec<(Machine, Child)>,
}

impl PolicyEnforcer {
    /// Starts this program on each machine, for IPv4. Its rules follow within seconds.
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
            // Both fail only if it has ended already.
            let _ = child.kill();
            let _ = child.wait();
            if let Err(error) = remove_jumps(&self.instance, *machine) {
                eprintln!("{machine} still enforces NetworkPolicies; run sandbox down: {error:#}");
            }
        }
    }
}

/// Without these rules, no packet reaches the chains of kube-router.
fn remove_jumps(instance: &Instance, machine: Machine) -> Result<()> {
    let iptables = |arguments: &[&str]| {
        let mut command = command_inside(instance, machine, "iptables");
        run_for_stdout(command.arg("-w").args(arguments).env("PATH", search_path()), LIMIT)
    };
    for chain in CHAINS {
        let listed = iptables(&["-S", chain])?;
        // The first line is the policy of the chain, and rules are counted from 1.
        if let Some(number) =
            listed.lines().position(|rule| rule.ends_with(&format!("-j KUBE-ROUTER-{chain}")))
        {
            iptables(&["-D", chain, &number.to_string()])?;
        }
    }
    Ok(())
}
