//! Runs the kubectl that matches the sandbox's Kubernetes version.

use std::process::Command;

use crate::components::kubeconfig;
use crate::host::network;
use crate::instance::{Instance, Machine};

/// Returns a kubectl command with admin credentials that runs in the control plane's network.
pub(crate) fn admin_command(instance: &Instance) -> Command {
    let mut command = network::command_inside(instance, Machine::Control, instance.path("bin/kubectl"));
    command.env("KUBECONFIG", kubeconfig::kubeconfig_path(instance, "admin"));
    command
}
