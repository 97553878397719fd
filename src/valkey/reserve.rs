//! Falls back to a health monitor's open connection when a node rejects new connections, because it has
//! reached `maxclients`, its certificate has expired, or the passwords no longer match.
//!
//! A health monitor is a background task that keeps polling one node. It verified the node when it connected,
//! and its connection is never idle long enough to hit the node's `timeout` setting.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::session::SharedConnection;
use super::{ConnectOptions, Connection, Connector, ValkeyError};

/// Opens a new connection, falling back to the monitor's. Must not be used for blocking commands.
pub struct FallbackConnector {
    /// Opens new connections.
    pub connector: Arc<dyn Connector>,
    /// The monitors' connections to the nodes of one cluster.
    pub reserve: BTreeMap<SocketAddr, SharedConnection>,
}

impl Connector for FallbackConnector {
    fn connect<'a>(
        &'a self,
        addr: SocketAddr,
        access: &'a ConnectOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Connection>, ValkeyError>> {
        Box::pin(async move {
            let refusal = match self.connector.connect(addr, access).await {
                Err(why) if why.has_reached_server() => why,
                other => return other,
            };
            match self.reserve.get(&addr) {
                Some(fallback) if fallback.closed().now_or_never().is_none() => {
                    Ok(Box::new(fallback.clone()))
                }
                _ => Err(refusal),
            }
        })
    }
}
