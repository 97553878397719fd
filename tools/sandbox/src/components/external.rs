//! A network namespace for clients outside Kubernetes. It can reach workers and load balancer
//! addresses, but has no route to Pod or Service IPs.

use std::ffi::OsStr;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::components::relay;
use crate::host::network;
use crate::instance::{Instance, Machine};

/// Connection timeout. Connecting normally succeeds or fails immediately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The DNS server address for processes in this network. A test answers the queries itself.
const RESOLVER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 53);

/// The IPv4-only network for clients outside Kubernetes.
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
        relay::connect_inside(self.instance.clone(), Machine::Outside, address, CONNECT_TIMEOUT).await
    }

    /// Binds the socket that receives DNS queries from [`Outside::command`] processes.
    ///
    /// # Errors
    /// If another process has already bound it.
    pub fn resolver_socket(&self) -> Result<UdpSocket> {
        network::on_thread_inside(&self.instance, Machine::Outside, || UdpSocket::bind(RESOLVER))?
            .context("cannot listen for external clients' DNS queries: is another scenario running?")
    }

    /// Returns a command that runs in this network, but shares the host's file system and PID
    /// namespace.
    ///
    /// # Errors
    /// If `resolv.conf` cannot be written.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        network::inside_with_resolver(&self.instance, Machine::Outside, RESOLVER.ip(), program)
    }
}
