//! Sends read-only queries to all nodes concurrently, over persistent connections and with a per-node
//! timeout.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;

use super::cluster_nodes::View;
use super::info::{Replication, info_fields};
use crate::resp::{Access, Connection, Fault, Reply};

/// What one node reports about itself and the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// The shard ID, which a primary and its replicas share.
    pub shard: String,
    /// The node's view of the cluster.
    pub view: View,
    /// Whether the node reports `cluster_state:ok`.
    pub state_ok: bool,
    /// The node's replication state.
    pub replication: Replication,
    /// `cluster-node-timeout` in milliseconds, or `None` without permission to read it.
    pub node_timeout_ms: Option<u64>,
}

/// The result of querying one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The node replied to all commands.
    Answered(Box<NodeFacts>),
    /// The query failed for the given reason.
    Unresponsive(String),
}

/// Queries nodes repeatedly and keeps the connections open.
#[derive(Debug)]
pub struct Prober {
    access: Access,
    limit: Duration,
    connections: BTreeMap<SocketAddr, Connection>,
}

impl Prober {
    /// Creates a prober that uses `limit` as both the connect timeout and the reply timeout.
    pub fn new(access: Access, limit: Duration) -> Self {
        Self { access, limit, connections: BTreeMap::new() }
    }

    /// Creates a prober with the default timeout of 500 ms plus [`Access::extra_latency`].
    pub fn with_default_timeout(access: Access) -> Self {
        let limit = super::REPLY_TIMEOUT + access.extra_latency;
        Self::new(access, limit)
    }

    /// Queries all nodes concurrently.
    pub async fn query_all(&mut self, nodes: &[SocketAddr]) -> BTreeMap<SocketAddr, Answer> {
        let mut cached = std::mem::take(&mut self.connections);
        let (access, limit) = (&self.access, self.limit);
        let queries = nodes.iter().map(|addr| {
            let connection = cached.remove(addr);
            async move { (*addr, query_node(access, *addr, connection, limit).await) }
        });
        let mut answers = BTreeMap::new();
        for (addr, answer) in join_all(queries).await {
            let answer = match answer {
                Ok((facts, connection)) => {
                    self.connections.insert(addr, connection);
                    Answer::Answered(Box::new(facts))
                }
                Err(reason) => Answer::Unresponsive(reason),
            };
            answers.insert(addr, answer);
        }
        answers
    }
}

async fn query_node(
    access: &Access,
    addr: SocketAddr,
    cached: Option<Connection>,
    limit: Duration,
) -> Result<(NodeFacts, Connection), String> {
    if let Some(mut connection) = cached {
        match connection.pipeline(&COMMANDS, limit).await {
            Ok(replies) => return Ok((parse_facts(&replies)?, connection)),
            Err(timeout @ Fault::Timeout(_)) => return Err(timeout.to_string()),
            // Reconnect. The cached connection may only be broken because the node was replaced at the
            // same address.
            Err(_) => {}
        }
    }
    let mut connection = Connection::open(access, addr, limit).await.map_err(|fault| fault.to_string())?;
    let replies = connection.pipeline(&COMMANDS, limit).await.map_err(|fault| fault.to_string())?;
    Ok((parse_facts(&replies)?, connection))
}

const COMMANDS: [&[&str]; 5] = [
    &["CLUSTER", "NODES"],
    &["CLUSTER", "INFO"],
    &["CLUSTER", "MYSHARDID"],
    &["INFO", "replication", "persistence"],
    &["CONFIG", "GET", "cluster-node-timeout"],
];

fn parse_facts(replies: &[Reply]) -> Result<NodeFacts, String> {
    let [nodes, info, shard, replication, config] = replies else {
        return Err(format!("{} replies to {} commands", replies.len(), COMMANDS.len()));
    };
    let view = View::read(text(nodes)?)?;
    if view.myself().is_none() {
        return Err("its CLUSTER NODES has no line about itself".to_owned());
    }
    let node_timeout_ms = config.items().and_then(|pair| pair.last()).and_then(Reply::text);
    Ok(NodeFacts {
        shard: text(shard)?.to_owned(),
        view,
        state_ok: info_fields(text(info)?).get("cluster_state") == Some(&"ok"),
        replication: Replication::read(text(replication)?),
        node_timeout_ms: node_timeout_ms.and_then(|value| value.parse().ok()),
    })
}

fn text(reply: &Reply) -> Result<&str, String> {
    let error_message = || reply.error().map_or_else(|| format!("unexpected reply {reply:?}"), str::to_owned);
    reply.text().ok_or_else(error_message)
}
