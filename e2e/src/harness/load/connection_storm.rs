//! Opens many connections at once, as the pools of an application do after a deployment.

use std::net::SocketAddr;

use futures::StreamExt as _;

use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;

/// The number of connections that are being opened at any time.
const CONCURRENCY: usize = 200;

/// Opens `count` connections and sends a `PING` on each. Returns those that got a reply.
pub(crate) async fn open_connections(cluster: &Cluster, address: SocketAddr, count: usize) -> Vec<Server> {
    let open = async |_| {
        let mut server = Server::at(cluster, address).await.ok()?;
        server.call(&["PING"]).await.ok().map(|_| server)
    };
    let results = futures::stream::iter(0..count).map(open).buffer_unordered(CONCURRENCY);
    results.filter_map(std::future::ready).collect().await
}
