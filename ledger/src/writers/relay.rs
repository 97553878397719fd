//! Local TCP relays that let a client library, which opens its own sockets, reach nodes through our own
//! `Connector`. Each node gets a port on 127.0.0.1, which the library finds through a custom DNS resolver.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use redis::RedisFuture;
use redis::io::AsyncDNSResolver;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::resp::{Connector, Endpoint, Socket};
use crate::topology::Resolver;

/// The relays for all nodes resolved so far. They stop when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Relays(Arc<Inner>);

struct Inner {
    connector: Connector,
    resolver: Resolver,
    /// The local address of each relay, keyed by its node's address.
    ports: Mutex<BTreeMap<SocketAddr, SocketAddr>>,
    shutdown: CancellationToken,
    _shutdown_guard: DropGuard,
}

impl Relays {
    pub(crate) fn new(connector: Connector, resolver: Resolver) -> Self {
        let shutdown = CancellationToken::new();
        let guard = shutdown.clone().drop_guard();
        Self(Arc::new(Inner {
            connector,
            resolver,
            ports: Mutex::default(),
            shutdown,
            _shutdown_guard: guard,
        }))
    }

    /// Returns the local address of the relay for this node, and starts the relay on first use.
    async fn port_for(&self, host: &str, port: u16) -> io::Result<SocketAddr> {
        let endpoint = Endpoint { host: host.to_owned(), port };
        let node = self.0.resolver.locate(&endpoint).await;
        let node = node
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("no address for {endpoint}")))?;
        let mut ports = self.0.ports.lock().await;
        if let Some(local) = ports.get(&node) {
            return Ok(*local);
        }
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let local = listener.local_addr()?;
        ports.insert(node, local);
        tokio::spawn(serve(listener, node, Arc::clone(&self.0.connector), self.0.shutdown.clone()));
        Ok(local)
    }
}

impl AsyncDNSResolver for Relays {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        host: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        Box::pin(async move {
            let local = self.port_for(host, port).await?;
            Ok(Box::new(std::iter::once(local)) as Box<dyn Iterator<Item = SocketAddr> + Send>)
        })
    }
}

async fn serve(listener: TcpListener, node: SocketAddr, connector: Connector, shutdown: CancellationToken) {
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = shutdown.cancelled() => return,
        };
        if let Ok((local, _)) = accepted {
            let remote = connector(node);
            let shutdown = shutdown.clone();
            tokio::spawn(async move {
                tokio::select! {
                    () = forward(local, remote) => {}
                    () = shutdown.cancelled() => {}
                }
            });
        }
    }
}

async fn forward(mut local: TcpStream, remote: impl Future<Output = io::Result<Socket>>) {
    // If the node is unreachable, close the library's connection.
    let Ok(mut remote) = remote.await else { return };
    let _ = local.set_nodelay(true);
    // If one side closes, close the other. The library reports the error.
    let _ = tokio::io::copy_bidirectional(&mut local, &mut remote).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::direct_connector;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn relays_both_ways_and_reuses_port() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = node.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut socket, _) = node.accept().await.unwrap();
            let mut word = [0; 4];
            socket.read_exact(&mut word).await.unwrap();
            socket.write_all(b"pong").await.unwrap();
        });
        let relays = Relays::new(direct_connector(), Resolver::default());
        let local = relays.port_for("127.0.0.1", addr.port()).await.unwrap();
        assert_eq!(relays.port_for("127.0.0.1", addr.port()).await.unwrap(), local);
        let mut socket = TcpStream::connect(local).await.unwrap();
        socket.write_all(b"ping").await.unwrap();
        let mut word = [0; 4];
        socket.read_exact(&mut word).await.unwrap();
        assert_eq!(&word, b"pong");
    }
}
