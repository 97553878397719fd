//! Makes the kernel slow a worker's link or drop its packets, inside the sandbox's network namespaces.
//!
//! Many kernels lack `netem`, so the rate comes from a token bucket on both ends of the veth pair, and packets are
//! dropped by chains in the worker's `mangle` table. kube-proxy leaves those chains alone.

use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::address::{API_PORT, Addresses, IpFamily, Worker};
use crate::command::{run_for_stdout, succeeds_within};
use crate::host::machine::search_path;
use crate::host::network;
use crate::instance::{Instance, Machine};
use crate::link_faults::{LinkFaults, Rate};

/// Timeout for `tc`, `iptables` and `conntrack`.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The chain for faults that last until they are healed.
const STEADY_CHAIN: &str = "SANDBOX-FAULTS";
/// The chain that a flapping link fills and empties.
const FLAPPING_CHAIN: &str = "SANDBOX-FLAPPING";
/// Every packet passes exactly one of these chains, where it has its Pod's address rather than a Service's.
const HOOKS: [&str; 3] = ["INPUT", "FORWARD", "OUTPUT"];
/// The matches for packets that enter and leave a worker.
const DIRECTIONS: [&str; 2] = ["-i eth0", "-o eth0"];
/// The smallest token bucket, in bytes. Faster links get one that holds 10 ms of traffic.
const MIN_BURST_BYTES: u32 = 32 * 1024;

/// A worker's link.
#[derive(Clone, Copy)]
pub(crate) struct Link<'a> {
    pub(crate) instance: &'a Instance,
    pub(crate) family: IpFamily,
    pub(crate) worker: Worker,
}

impl Link<'_> {
    /// Limits each direction to `rate`, with a queue of 50 ms, or removes the limit.
    pub(crate) fn set_rate(self, rate: Option<Rate>) -> Result<()> {
        let ends =
            [(Machine::Control, self.worker.veth()), (Machine::Worker(self.worker), "eth0".to_owned())];
        for (machine, device) in ends {
            let qdisc = |action: &str, settings: &str| {
                let mut tc = network::command_inside(self.instance, machine, "tc");
                tc.args(["qdisc", action, "dev", &device, "root"]).args(settings.split_whitespace());
                run_for_stdout(tc.env("PATH", search_path()), TIMEOUT)
            };
            if let Some(rate) = rate {
                let burst = MIN_BURST_BYTES.max(rate.bytes_per_second() / 100);
                qdisc("replace", &format!("tbf rate {rate} burst {burst} latency 50ms"))
                    .context("cannot slow the link: does the kernel have the module sch_tbf?")?;
            } else if qdisc("show", "")?.contains("tbf") {
                qdisc("del", "")?;
            }
        }
        Ok(())
    }

    /// Replaces the rules for packet loss, separations and silent connections.
    pub(crate) fn set_steady_drops(self, faults: &LinkFaults) -> Result<()> {
        for subnet in self.family.all() {
            self.write_chain(subnet, STEADY_CHAIN, &steady_matches(faults, subnet))?;
            self.attach_chain(subnet, STEADY_CHAIN)?;
        }
        Ok(())
    }

    /// Brings a flapping link up, and prepares it for [`Link::set_flapped`].
    pub(crate) fn reset_flapping(self) -> Result<()> {
        self.set_flapped(false)?;
        self.family.all().iter().try_for_each(|subnet| self.attach_chain(subnet, FLAPPING_CHAIN))
    }

    /// Drops all packets, or stops doing so. Unlike in a partition, the link keeps its carrier.
    pub(crate) fn set_flapped(self, is_down: bool) -> Result<()> {
        let matches = if is_down { DIRECTIONS.map(str::to_owned).to_vec() } else { Vec::new() };
        self.family.all().iter().try_for_each(|subnet| self.write_chain(subnet, FLAPPING_CHAIN, &matches))
    }

    /// Returns the Pod's end of each of its open connections to the API server.
    pub(crate) fn api_connections(self, pod: IpAddr) -> Result<Vec<SocketAddr>> {
        let mut conntrack = self.command("conntrack");
        conntrack.args(["-L", "-p", "tcp", "--state", "ESTABLISHED", "--orig-src", &pod.to_string()]);
        let table = run_for_stdout(conntrack.args(["--reply-port-src", &API_PORT.to_string()]), TIMEOUT)?;
        let port_in = |line: &str| line.split(' ').find_map(|word| word.strip_prefix("sport=")?.parse().ok());
        Ok(table.lines().filter_map(port_in).map(|port| SocketAddr::new(pod, port)).collect())
    }

    /// Atomically creates or replaces a chain that drops the packets with any of these matches.
    fn write_chain(self, subnet: &Addresses, chain: &str, matches: &[String]) -> Result<()> {
        let mut restore = self.command(&format!("{}-restore", iptables_for(subnet)));
        restore.args(["--wait", "5", "--noflush"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut child = restore.spawn().context("cannot run iptables-restore")?;
        if let Some(mut input) = child.stdin.take() {
            input.write_all(chain_script(subnet, chain, matches).as_bytes())?;
        }
        let output = child.wait_with_output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cannot change the firewall of {}: {}", self.worker, error.trim());
        Ok(())
    }

    /// Sends all packets through a chain, unless they already pass it.
    fn attach_chain(self, subnet: &Addresses, chain: &str) -> Result<()> {
        for hook in HOOKS {
            let jump = |action| {
                let mut iptables = self.command(iptables_for(subnet));
                iptables.args(["-w", "5", "-t", "mangle", action, hook, "-j", chain]);
                iptables
            };
            if !succeeds_within(&mut jump("--check"), TIMEOUT) {
                run_for_stdout(&mut jump("--insert"), TIMEOUT)?;
            }
        }
        Ok(())
    }

    fn command(self, program: &str) -> Command {
        let mut command = network::command_inside(self.instance, Machine::Worker(self.worker), program);
        command.env("PATH", search_path());
        command
    }
}

fn iptables_for(subnet: &Addresses) -> &'static str {
    if subnet.control.is_ipv6() { "ip6tables" } else { "iptables" }
}

/// Returns the matches for the packets of one family that these faults drop.
fn steady_matches(faults: &LinkFaults, subnet: &Addresses) -> Vec<String> {
    let mut matches = Vec::new();
    if let Some(loss) = faults.loss {
        let random = format!("-m statistic --mode random --probability {}", loss.probability());
        matches.extend(DIRECTIONS.map(|direction| format!("{direction} {random}")));
    }
    // The other worker drops the packets in the opposite direction.
    for other in &faults.separated_from {
        matches.push(format!("-i eth0 -s {},{}", subnet.worker(*other), subnet.pod_cidr(*other)));
    }
    for end in faults.silent_connections.iter().filter(|end| end.is_ipv6() == subnet.control.is_ipv6()) {
        matches.push(format!("-p tcp -s {} --sport {}", end.ip(), end.port()));
        matches.push(format!("-p tcp -d {} --dport {}", end.ip(), end.port()));
    }
    matches
}

/// Returns the input for `iptables-restore`. Neighbour discovery is exempt, as ARP is, or senders would get an error
/// instead of silence.
fn chain_script(subnet: &Addresses, chain: &str, matches: &[String]) -> String {
    let mut lines = vec!["*mangle".to_owned(), format!(":{chain} - [0:0]")];
    if subnet.control.is_ipv6() && !matches.is_empty() {
        let exempt = |kind| format!("-A {chain} -p ipv6-icmp --icmpv6-type neighbour-{kind} -j RETURN");
        lines.extend(["solicitation", "advertisement"].map(exempt));
    }
    lines.extend(matches.iter().map(|packets| format!("-A {chain} {packets} -j DROP")));
    lines.join("\n") + "\nCOMMIT\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_gets_its_own_addresses() {
        let faults = LinkFaults {
            separated_from: ["w2".parse().unwrap()].into(),
            silent_connections: ["10.201.1.5:40000".parse().unwrap()].into(),
            ..LinkFaults::default()
        };
        assert_eq!(
            steady_matches(&faults, IpFamily::Ipv4.primary()),
            [
                "-i eth0 -s 10.200.0.12,10.201.2.0/24",
                "-p tcp -s 10.201.1.5 --sport 40000",
                "-p tcp -d 10.201.1.5 --dport 40000"
            ]
        );
        assert_eq!(
            steady_matches(&faults, IpFamily::Ipv6.primary()),
            ["-i eth0 -s fd00:200::c,fd00:201:0:2::/64"]
        );
    }
}
