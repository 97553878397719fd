//! A per-cluster pool that reuses healthy connections across passes. For each node, it grows to the
//! peak number of concurrent connections.
//!
//! A pooled connection never reconnects, so it always talks to the same process. It is dropped:
//!
//! - after its first error,
//! - when the other end has closed it,
//! - when its Pod is gone,
//! - when passwords or certificates have changed since it was opened.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::BoxFuture;

use super::connection::{CommandTimeouts, ConnectOptions, Connection, Connector};
use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;
use crate::util::mutex::lock;

/// One cluster's idle connections. Clones share the same pool.
#[derive(Clone, Default)]
pub struct ConnectionPool(Arc<Mutex<BTreeMap<SocketAddr, Vec<IdleConnection>>>>);

struct IdleConnection {
    access: ConnectOptions,
    node: Box<dyn Connection>,
}

impl fmt::Debug for ConnectionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ConnectionPool").field(&self.len()).finish()
    }
}

impl ConnectionPool {
    /// Drops the connections to any address not in `addresses`.
    pub fn retain(&self, addresses: &BTreeSet<SocketAddr>) {
        lock(&self.0).retain(|addr, _| addresses.contains(addr));
    }

    /// Returns the number of idle connections.
    pub fn len(&self) -> usize {
        lock(&self.0).values().map(Vec::len).sum()
    }

    /// Whether the pool has no idle connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a connector that takes connections from this pool, and opens missing ones with
    /// `connector`.
    pub fn connector<'c>(&'c self, connector: &'c dyn Connector) -> PooledConnector<'c> {
        PooledConnector { pool: self, connector }
    }

    fn take(&self, addr: SocketAddr, access: &ConnectOptions) -> Option<Box<dyn Connection>> {
        let mut by_address = lock(&self.0);
        let connections = by_address.get_mut(&addr)?;
        connections
            .retain(|idle| idle.node.closed().now_or_never().is_none() && can_reuse(&idle.access, access));
        connections.pop().map(|idle| idle.node)
    }
}

/// Whether a connection opened with options `a` can serve a request for `b`. The connect timeout is
/// irrelevant once connected.
fn can_reuse(a: &ConnectOptions, b: &ConnectOptions) -> bool {
    let limits = CommandTimeouts { connect: b.limits.connect, ..a.limits };
    limits == b.limits
        && a.no_evict == b.no_evict
        && (&a.username, &a.password, &a.tls, &a.former) == (&b.username, &b.password, &b.tls, &b.former)
}

/// A connector that reuses pooled connections when possible.
pub struct PooledConnector<'c> {
    pool: &'c ConnectionPool,
    connector: &'c dyn Connector,
}

impl Connector for PooledConnector<'_> {
    fn connect<'a>(
        &'a self,
        addr: SocketAddr,
        access: &'a ConnectOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Connection>, ValkeyError>> {
        Box::pin(async move {
            let node = match self.pool.take(addr, access) {
                Some(node) => node,
                None => self.connector.connect(addr, access).await?,
            };
            let idle = Some(IdleConnection { access: access.clone(), node });
            let (pool, faulty) = (self.pool.clone(), AtomicBool::new(false));
            Ok(Box::new(PooledConnection { addr, idle, pool, faulty }) as Box<dyn Connection>)
        })
    }
}

/// A connection in use. It returns to the pool when it is dropped.
struct PooledConnection {
    addr: SocketAddr,
    /// The connection, in the form that the pool stores. Only `None` once `drop` has taken it.
    idle: Option<IdleConnection>,
    pool: ConnectionPool,
    /// Whether the last call hit a connection error or has not completed.
    faulty: AtomicBool,
}

impl PooledConnection {
    fn node(&self) -> Result<&dyn Connection, ValkeyError> {
        self.idle.as_ref().map(|idle| idle.node.as_ref()).ok_or(ValkeyError::Reset)
    }

    fn begin_call(&self) {
        self.faulty.store(true, Ordering::Relaxed);
    }

    fn end_call(&self, is_healthy: bool) {
        self.faulty.store(!is_healthy, Ordering::Relaxed);
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        if let Some(idle) = self.idle.take().filter(|_| !self.faulty.load(Ordering::Relaxed)) {
            lock(&self.pool.0).entry(self.addr).or_default().push(idle);
        }
    }
}

fn is_connection_healthy(response: &Result<Reply, ValkeyError>) -> bool {
    response.as_ref().err().is_none_or(|why| !why.is_connection_error())
}

impl Connection for PooledConnection {
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
        Box::pin(async move {
            self.begin_call();
            let response = self.node()?.call(argv).await;
            self.end_call(is_connection_healthy(&response));
            response
        })
    }

    fn call_many_bytes<'a>(
        &'a self,
        commands: &'a [Vec<&'a [u8]>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
        Box::pin(async move {
            self.begin_call();
            let responses = match self.node() {
                Ok(node) => node.call_many_bytes(commands).await,
                Err(why) => vec![Err(why); commands.len()],
            };
            self.end_call(responses.iter().all(is_connection_healthy));
            responses
        })
    }

    fn closed(&self) -> BoxFuture<'_, ()> {
        match self.node() {
            Ok(node) => node.closed(),
            Err(_) => Box::pin(std::future::ready(())),
        }
    }
}

#[cfg(test)]
mod tests;
