//! The methods of [`Sandbox`] that inject and repair faults.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;

use crate::actions::{bad_links, fault, imitate};
use crate::host::link::Link;
use crate::host::network;
use crate::instance::Machine;
use crate::link_faults::{Flapping, LinkFaults, Loss, Rate};
use crate::progress::Progress;
use crate::{Container, RunningContainer, Sandbox, Worker};

impl Sandbox {
    /// Disconnects a worker from the network. Its Pods keep running but are unreachable.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn partition(&self, worker: Worker) -> Result<()> {
        network::set_link_up(&self.instance, self.check_worker(worker)?, false)
    }

    /// Ends a worker's partition.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn heal(&self, worker: Worker) -> Result<()> {
        network::set_link_up(&self.instance, self.check_worker(worker)?, true)
    }

    /// Limits a worker's link to this rate in each direction. Pass `None` to undo.
    ///
    /// # Errors
    /// If there is no such worker, or the kernel cannot shape traffic.
    pub fn set_link_rate(&self, worker: Worker, rate: Option<Rate>) -> Result<()> {
        self.change_link(worker, |faults| faults.rate = rate)
    }

    /// Drops a random share of the packets in each direction of a worker's link. Pass `None` to undo.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn set_packet_loss(&self, worker: Worker, loss: Option<Loss>) -> Result<()> {
        self.change_link(worker, |faults| faults.loss = loss)
    }

    /// Makes a worker's link drop all packets periodically, starting now. Pass `None` to undo.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn set_flapping(&self, worker: Worker, flapping: Option<Flapping>) -> Result<()> {
        self.change_link(worker, |faults| faults.flapping = flapping)
    }

    /// Runs the background process of [`Sandbox::set_flapping`], forever.
    ///
    /// # Errors
    /// If the link is not meant to flap.
    pub fn run_flapper(&self, worker: Worker) -> Result<()> {
        bad_links::flap_forever(self.link(worker)?)
    }

    /// Drops all packets between two workers and their Pods, while the other machines reach both. Pass
    /// `is_separated = false` to undo.
    ///
    /// # Errors
    /// If a worker does not exist, or both are the same.
    pub fn set_separated(&self, first: Worker, second: Worker, is_separated: bool) -> Result<()> {
        ensure!(first != second, "{first} cannot be separated from itself: name two different workers");
        self.check_worker(second)?;
        for (worker, other) in [(first, second), (second, first)] {
            self.change_link(worker, |faults| {
                if is_separated {
                    faults.separated_from.insert(other);
                } else {
                    faults.separated_from.remove(&other);
                }
            })?;
        }
        Ok(())
    }

    /// Drops all packets of a Pod's open connections to the API server, like a NAT that has forgotten them. New
    /// connections work.
    ///
    /// # Errors
    /// If there is no such worker, or the Pod has no such connection.
    pub fn silence_api_connections(&self, worker: Worker, pod: IpAddr) -> Result<()> {
        let connections = self.link(worker)?.api_connections(pod)?;
        ensure!(!connections.is_empty(), "{pod} on {worker} has no connection to the API server");
        self.change_link(worker, |faults| faults.silent_connections.extend(connections))
    }

    /// Undoes [`Sandbox::silence_api_connections`] for all Pods on a worker.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn restore_api_connections(&self, worker: Worker) -> Result<()> {
        self.change_link(worker, |faults| faults.silent_connections.clear())
    }

    /// Ends a worker's partition and all other faults of its link, including its separations.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn heal_link(&self, worker: Worker) -> Result<()> {
        self.heal(worker)?;
        let _lock = self.instance.lock()?;
        bad_links::remove_faults(self.link(worker)?)
    }

    fn change_link(&self, worker: Worker, edit: impl FnOnce(&mut LinkFaults)) -> Result<()> {
        let _lock = self.instance.lock()?;
        bad_links::change_faults(self.link(worker)?, edit)
    }

    fn link(&self, worker: Worker) -> Result<Link<'_>> {
        let worker = self.check_worker(worker)?;
        Ok(Link { instance: &self.instance, family: self.configuration.ip_family, worker })
    }

    /// Simulates a power failure: the worker becomes unreachable, and all its processes are killed.
    ///
    /// # Errors
    /// If there is no such worker, or a process survives SIGKILL.
    pub fn kill(&self, worker: Worker) -> Result<()> {
        fault::power_off(&self.instance, self.check_worker(worker)?)
    }

    /// Starts a stopped worker and waits until it is Ready.
    ///
    /// # Errors
    /// If there is no such worker, or it is not Ready within two minutes.
    pub fn start(&self, worker: Worker, progress: &Progress) -> Result<()> {
        let worker = self.check_worker(worker)?;
        let step = progress.step(&format!("worker {worker}"));
        fault::power_on(&self.instance, worker, self.configuration.ip_family, &step)?;
        step.done("Ready");
        Ok(())
    }

    /// Sends a signal (`SIGKILL`, `SIGSTOP`, `SIGCONT`, …) to the init process of a container,
    /// without using Kubernetes.
    ///
    /// # Errors
    /// If the container is not running.
    pub async fn signal(&self, container: &Container<'_>, signal: Signal) -> Result<()> {
        self.signal_running(&self.find(container).await?, signal)
    }

    /// Looks up a container, so that it can be signalled later even if the API server is unavailable.
    ///
    /// # Errors
    /// If the container is not running.
    pub async fn find(&self, container: &Container<'_>) -> Result<RunningContainer> {
        fault::find_container(self.client().await?, container).await
    }

    /// Like [`Sandbox::signal`], for a container returned by [`Sandbox::find`].
    ///
    /// # Errors
    /// If the container is no longer running.
    pub fn signal_running(&self, container: &RunningContainer, signal: Signal) -> Result<()> {
        fault::signal_container(container, signal)
    }

    /// Suspends a control plane component, such as `kube-apiserver` or `etcd`. It still accepts
    /// connections but does not respond.
    ///
    /// # Errors
    /// If the component is not running.
    pub fn freeze_component(&self, component: &str) -> Result<()> {
        fault::set_suspended(&self.instance, component, true)
    }

    /// Resumes a suspended component.
    ///
    /// # Errors
    /// If the component is not running.
    pub fn resume_component(&self, component: &str) -> Result<()> {
        fault::set_suspended(&self.instance, component, false)
    }

    /// Drops all packets to and from a Pod. The kubelet still reports it as running, but no other Pod
    /// can reach it.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn isolate(&self, worker: Worker, pod: IpAddr) -> Result<()> {
        fault::set_isolated(&self.instance, self.check_worker(worker)?, (pod, None), true)
    }

    /// Restores an isolated Pod's connectivity.
    ///
    /// # Errors
    /// If it is not isolated.
    pub fn rejoin(&self, worker: Worker, pod: IpAddr) -> Result<()> {
        fault::set_isolated(&self.instance, self.check_worker(worker)?, (pod, None), false)
    }

    /// Drops the Pod's inbound and outbound packets with this destination port. Pass `drops = false` to
    /// undo.
    ///
    /// # Errors
    /// If there is no such worker, or no rule to remove.
    pub fn set_dropping_port(&self, worker: Worker, pod: IpAddr, port: u16, drops: bool) -> Result<()> {
        fault::set_isolated(&self.instance, self.check_worker(worker)?, (pod, Some(port)), drops)
    }

    /// Resets TCP connections on these ports between a worker's Pods and all other machines. Pass
    /// `rejects = false` to undo.
    ///
    /// # Errors
    /// If there is no such worker, or no rule to remove.
    pub fn set_rejecting_ports(&self, worker: Worker, ports: &[u16], rejects: bool) -> Result<()> {
        fault::set_rejecting(&self.instance, self.check_worker(worker)?, ports, rejects)
    }

    /// Mounts a tmpfs of the given size on a directory in one worker's mount namespace.
    ///
    /// # Errors
    /// If the worker is not running, or the directory does not exist.
    pub fn mount_small_disk(&self, worker: Worker, folder: &std::path::Path, bytes: u64) -> Result<()> {
        fault::mount_small_disk(&self.instance, worker, folder, bytes)
    }

    /// Sends a signal to a worker's kube-proxy.
    ///
    /// # Errors
    /// If it is not running.
    pub fn signal_proxy(&self, worker: Worker, signal: Signal) -> Result<()> {
        Ok(nix::sys::signal::kill(imitate::proxy_process(&self.instance, Machine::Worker(worker))?, signal)?)
    }
}
