//! The network of a client outside Kubernetes. It reaches the workers and the addresses of load
//! balancers, and has no route to Pods and Services.

use std::ffi::OsStr;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::components::relay;
use crate::host::network;
use crate::instance::{Instance, Machine};

/// The time-out for connecting, which normally succeeds or fails at once.
const CONNECT: Duration = Duration::from_secs(5);
/// Where programs in this network ask for names.
const RESOLVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 53);

/// The network of a client outside Kubernetes. It has only IPv4.
#[derive(Debug, Clone)]
pub struct Outside {
    instance: Instance,
}

impl Outside {
    /// Creates the network if it is missing. It lasts as long as the sandbox.
    pub(crate) fn create_missing(instance: &Instance) -> Result<Self> {
        network::ensure_outside(instance)?;
        Ok(Self { instance: instance.clone() })
    }

    /// Opens a connection from this network. The stream can be used in any thread.
    ///
    /// # Errors
    /// If there is no route, or the address does not answer within five seconds.
    pub async fn connect(&self, address: SocketAddr) -> Result<tokio::net::TcpStream> {
        relay::connect_inside(self.instance.clone(), Machine::Outside, address, CONNECT).await
    }

    /// Returns the socket on which the DNS queries of [`Outside::command`] arrive.
    ///
    /// # Errors
    /// If another process has it.
    pub fn resolver_socket(&self) -> Result<UdpSocket> {
        network::on_thread_inside(&self.instance, Machine::Outside, || UdpSocket::bind(RESOLVER))?
            .context("cannot listen for the DNS queries of clients outside: does another scenario run?")
    }

    /// Returns a command that runs in this network, with the other files and the process ids of the
    /// host.
    ///
    /// # Errors
    /// If the configuration of the resolver cannot be written.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        network::inside_with_resolver(&self.instance, Machine::Outside, RESOLVER.ip(), program)
    }
}
