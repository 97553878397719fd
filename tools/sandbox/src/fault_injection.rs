//! The methods of [`Sandbox`] that inject and repair faults.

use std::net::IpAddr;

use anyhow::Result;
use nix::sys::signal::Signal;

use crate::actions::{fault, imitate};
use crate::host::network;
use crate::instance::Machine;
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

    /// Connects a worker to the network again.
    ///
    /// # Errors
    /// If there is no such worker.
    pub fn heal(&self, worker: Worker) -> Result<()> {
        network::set_link_up(&self.instance, self.check_worker(worker)?, true)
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
