//! Gives host processes access to the sandbox, through a TCP relay from 127.0.0.1 to the API server and
//! through direct connections to Pods.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::net::TcpSocket;

use crate::host::{machine, network, procfs};
use crate::instance::{Instance, Machine, SandboxConfig};
use crate::wait::wait_for;

/// The relay's name in the environment variable that marks a sandbox's processes, so that they can be found
/// again.
pub(crate) const MARKER_NAME: &str = "relay";
/// Timeout for the relay to start listening.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the relay unless it is already running in the control plane's network namespace.
///
/// # Errors
/// If it does not listen in time.
pub(crate) fn ensure_running(instance: &Instance, configuration: &SandboxConfig) -> Result<()> {
    if is_running(instance) {
        return Ok(());
    }
    stop_relay(instance)?;
    let log = instance.dir().join("log/relay.log");
    let mut command = Command::new("setsid");
    command.arg(machine::sandbox_binary()?).args(["--name", instance.name(), "relay"]);
    machine::spawn_detached(&mut command, instance, MARKER_NAME, &log)?;
    wait_for("the relay to listen", START_TIMEOUT, || {
        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, configuration.port))
            .map(drop)
            .with_context(|| format!("port {} on 127.0.0.1: see {}", configuration.port, log.display()))
    })
}

/// Returns whether a relay is running in the control plane's network namespace. A relay left in an earlier
/// namespace of the same name does not count.
pub(crate) fn is_running(instance: &Instance) -> bool {
    let Some(netns) = procfs::namespace_identity(&instance.netns_path(Machine::Control)) else {
        return false;
    };
    let in_control_netns =
        |pid| procfs::namespace_identity(std::path::Path::new(&format!("/proc/{pid}/ns/net"))) == Some(netns);
    procfs::marked_processes(&instance.marker_value(MARKER_NAME))
        .iter()
        .any(|process| in_control_netns(process.pid))
}

/// Stops the relay.
///
/// # Errors
/// If it survives SIGKILL.
pub(crate) fn stop_relay(instance: &Instance) -> Result<()> {
    let find = || {
        procfs::marked_processes(&instance.marker_value(MARKER_NAME))
            .into_iter()
            .map(|process| process.pid)
            .collect()
    };
    procfs::kill_all("the relay", START_TIMEOUT, find).map(drop)
}

/// Returns a port on 127.0.0.1 that is free at this moment.
///
/// # Errors
/// If there is none.
pub(crate) fn free_port() -> Result<u16> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port())
}

/// Forwards connections forever. A socket belongs to the network namespace it was created in, so the
/// listener is bound before entering the sandbox and outgoing connections are opened afterwards.
///
/// # Errors
/// If it cannot listen or cannot enter the control plane's network.
pub(crate) fn forward_connections(instance: &Instance) -> Result<()> {
    let configuration = instance.configuration()?.context("there is no sandbox to relay to")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, configuration.port)).context("cannot listen")?;
    listener.set_nonblocking(true)?;
    let api = configuration.ip_family.primary().api();
    network::enter_namespace(&instance.netns_path(Machine::Control))?;
    // Use a single thread, because other threads would not be in the network namespace.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::from_std(listener)?;
        loop {
            let (mut client, _) = listener.accept().await?;
            tokio::spawn(async move {
                // Any upstream error just closes the client's connection.
                let Ok(mut upstream) = tokio::net::TcpStream::connect(api).await else {
                    return;
                };
                let _ = client.set_nodelay(true);
                let _ = upstream.set_nodelay(true);
                let _ = tokio::io::copy_bidirectional(&mut client, &mut upstream).await;
            });
        }
    })
}

/// Opens a connection from the network namespace of a machine, such as a worker or the control plane.
///
/// # Errors
/// If the address does not answer within `limit`.
pub(crate) async fn connect_inside(
    instance: Instance,
    machine: Machine,
    address: SocketAddr,
    limit: Duration,
) -> Result<tokio::net::TcpStream> {
    // Create the socket inside the namespace, but connect asynchronously. Blocking connects to deleted
    // Pods would exhaust the thread pool.
    let create = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let create_in_netns = move || network::on_thread_inside(&instance, machine, create);
    let socket = tokio::task::spawn_blocking(create_in_netns).await???;
    let stream = tokio::time::timeout(limit, socket.connect(address))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()));
    stream.with_context(|| format!("cannot connect to {address} from inside the sandbox"))
}
