//! kube-proxy, which lets a machine reach Services. The control plane runs it too, because tests and
//! operators that run on the host reach Valkey clusters through its network namespace.

use crate::address::IpFamily;
use crate::components::kubeconfig;
use crate::host::machine::Service;
use crate::instance::{Instance, Machine};

/// A file of extra flags, read each time kube-proxy starts.
pub(crate) const EXTRA_FLAGS_FILE: &str = "kube-proxy.flags";

/// Returns a machine's kube-proxy service definition.
pub(crate) fn service(instance: &Instance, machine: Machine, family: IpFamily) -> Service {
    let address = match machine {
        Machine::Worker(worker) => family.primary().worker(worker),
        Machine::Control | Machine::Outside => family.primary().control,
    };
    let mut command = vec![
        "sh".to_owned(),
        "-c".to_owned(),
        r#"exec "$@" $(cat "$0" 2> /dev/null)"#.to_owned(),
        instance.path(EXTRA_FLAGS_FILE).display().to_string(),
        instance.path("bin/kube-proxy").display().to_string(),
        format!("--kubeconfig={}", kubeconfig::kubeconfig_path(instance, "proxy").display()),
        format!("--hostname-override={machine}"),
        "--proxy-mode=iptables".to_owned(),
        format!("--cluster-cidr={}", family.comma_separated(|addresses| addresses.pods)),
        // Select the primary IP family explicitly, because the Node object may not exist yet.
        format!("--bind-address={address}"),
        "--iptables-min-sync-period=100ms".to_owned(),
    ];
    // Leave the conntrack settings alone: they are host-wide and cannot be changed from inside a
    // namespace.
    let limits = ["max-per-core", "min", "tcp-timeout-established", "tcp-timeout-close-wait"];
    command.extend(limits.map(|limit| format!("--conntrack-{limit}=0")));
    let log = instance.log(machine, "kube-proxy");
    Service { name: "kube-proxy".to_owned(), command, log, when: vec![instance.api_ready_file()] }
}
