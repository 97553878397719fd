//! A pipelining client that routes each command to its slot's owner.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use futures::future::select_ok;
use ledger::resp::{Access, Connection, Reply, SLOTS, SlotMap};

use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};

/// A command and the slot of its key.
pub(crate) struct Command<'a> {
    pub(crate) slot: u16,
    pub(crate) argv: Vec<&'a str>,
}

/// A snapshot of the slot map, with connections to the owners. It does not follow redirects, so
/// recreate it after a topology change or an error.
pub(crate) struct Pipelines {
    access: Access,
    /// Timeout for one node's replies.
    reply_timeout: Duration,
    /// The owner of each slot.
    owners: Vec<Option<SocketAddr>>,
    connections: BTreeMap<SocketAddr, Connection>,
}

impl Pipelines {
    /// Fetches the slot map from the first Pod to reply. Terminating Pods are included, since they are
    /// still serving.
    pub(crate) async fn new(cluster: &Cluster, reply_timeout: Duration) -> Result<Self> {
        let access = cluster.client_access();
        let pods = cluster.pods().await?.into_values();
        let hosts: Vec<String> = pods.filter_map(|pod| pod.status?.pod_ip).collect();
        ensure!(!hosts.is_empty(), "no Pod has an address");
        let (map, _) =
            select_ok(hosts.iter().map(|host| slot_map(&access, host, reply_timeout).boxed())).await?;
        let mut owners = vec![None; usize::from(SLOTS)];
        for range in map.ranges() {
            let owner = SocketAddr::new(range.primary.host.parse()?, range.primary.port);
            let slots = owners.get_mut(usize::from(range.first)..=usize::from(range.last));
            slots.context("a slot out of range")?.fill(Some(owner));
        }
        Ok(Self { access, reply_timeout, owners, connections: BTreeMap::new() })
    }

    /// Creates a client without fetching a slot map. It assumes that the slots are split into equal
    /// ranges, which `primaries` own in the given order.
    pub(crate) fn to_servers(access: Access, primaries: &[SocketAddr], reply_timeout: Duration) -> Self {
        let slots = usize::from(SLOTS);
        let owners = (0..slots).map(|slot| primaries.get(slot * primaries.len() / slots).copied()).collect();
        Self { access, reply_timeout, owners, connections: BTreeMap::new() }
    }

    /// Returns the owner of a slot.
    pub(crate) fn owner(&self, slot: u16) -> Option<SocketAddr> {
        self.owners.get(usize::from(slot)).copied().flatten()
    }

    /// Sends one pipeline per owner and returns the replies, grouped by owner.
    pub(crate) async fn send(&mut self, commands: &[Command<'_>]) -> Result<Vec<Reply>> {
        let mut by_owner: BTreeMap<SocketAddr, Vec<&[&str]>> = BTreeMap::new();
        for Command { slot, argv } in commands {
            let owner = self.owner(*slot).with_context(|| format!("slot {slot} has no owner"))?;
            by_owner.entry(owner).or_default().push(argv);
        }
        let mut replies = Vec::with_capacity(commands.len());
        for (owner, commands) in by_owner {
            let connection = match self.connections.entry(owner) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Connection::open(&self.access, owner, self.reply_timeout).await?)
                }
            };
            replies.extend(connection.pipeline(&commands, self.reply_timeout).await.context(owner)?);
        }
        Ok(replies)
    }

    /// Waits until, on each primary that this client has used, `replicas` replicas have acknowledged its writes.
    pub(crate) async fn wait_for_replicas(&mut self, replicas: u64) -> Result<()> {
        let wait = ["WAIT", &replicas.to_string(), "0"];
        for (owner, connection) in &mut self.connections {
            let reply = connection.call(&wait, self.reply_timeout).await;
            reply.with_context(|| format!("wait for the replicas of {owner}"))?;
        }
        Ok(())
    }
}

async fn slot_map(access: &Access, host: &str, reply_timeout: Duration) -> Result<SlotMap> {
    let mut node =
        Connection::open(access, SocketAddr::new(host.parse()?, CLIENT_PORT), reply_timeout).await?;
    let map = SlotMap::read(&node.call(&["CLUSTER", "SLOTS"], reply_timeout).await?, host);
    let map = map.map_err(anyhow::Error::msg)?;
    ensure!(map.ranges().next().is_some(), "{host} has an empty slot map");
    Ok(map)
}
