//! Typed wrappers for the Valkey commands that the operator uses. They only send commands and parse
//! replies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::connection::{ConnectOptions, Connection, Connector};
use super::protocol::client_list::client_field;
use super::protocol::client_list::{ApplicationClient, parse_applications};
use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;
use super::protocol::{AclUser, ClusterInfo, Info, parse_acl_list, parse_slot_migrations};
use crate::model::acl::AclList;
use crate::model::node::{NODENAME, RELEASED_PREFIX};
use crate::model::valkey_config::{PING_INTERVAL, SLOT_MIGRATION_SINCE};
use crate::model::{MigrationState, NodeId, PodUid, Slots, TlsMode};

/// How a replica takes over from its primary.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Failover {
    /// The primary pauses writes until the replica has caught up, so no data is lost.
    Planned,
    /// Skips coordination with the primary, but still needs the other primaries' votes. Used when the
    /// primary is dead.
    Force,
    /// Skips the election. Used when the cluster has no quorum.
    Takeover,
}

/// Returns the setting that allows a terminating Pod to stop. The Pod's `preStop` hook waits for it to appear in
/// `nodes.conf`.
pub fn release_setting(uid: &PodUid) -> BTreeMap<String, String> {
    BTreeMap::from([(NODENAME.to_owned(), format!("{RELEASED_PREFIX}{uid}"))])
}

/// `PING`.
pub async fn ping(node: &dyn Connection) -> Result<(), ValkeyError> {
    node.call(&["PING"]).await.map(|_| ())
}

/// `CLUSTER INFO`.
pub async fn cluster_info(node: &dyn Connection) -> Result<ClusterInfo, ValkeyError> {
    ClusterInfo::parse(node.call(&["CLUSTER", "INFO"]).await?.text()?)
}

const MY_ID: &[&str] = &["CLUSTER", "MYID"];

/// `CLUSTER MYID`.
pub async fn my_id(node: &dyn Connection) -> Result<NodeId, ValkeyError> {
    node.call(MY_ID).await?.text().map(NodeId::new)
}

/// `CLUSTER MYID`, on a connection that is opened for this command only.
pub async fn my_id_at(
    connector: &dyn Connector,
    addr: SocketAddr,
    access: &ConnectOptions,
) -> Result<NodeId, ValkeyError> {
    connector.call_once(addr, access, MY_ID).await?.text().map(NodeId::new)
}

/// `INFO` with these sections (`server`, `persistence`, `replication`, `memory`, `keyspace`).
pub async fn info(node: &dyn Connection, sections: &[&str]) -> Result<Info, ValkeyError> {
    let argv = [&["INFO"], sections].concat();
    Info::parse(&node.call(&argv).await?.lossy_text()?)
}

/// `CONFIG GET`. Settings unknown to this Valkey version are omitted from the reply.
pub async fn config_get(
    node: &dyn Connection,
    keys: &[&str],
) -> Result<BTreeMap<String, String>, ValkeyError> {
    let argv = [&["CONFIG", "GET"], keys].concat();
    node.call(&argv).await?.text_fields()
}

/// `CONFIG SET`, applying all settings atomically.
pub async fn config_set(
    node: &dyn Connection,
    settings: &BTreeMap<String, String>,
) -> Result<(), ValkeyError> {
    let pairs = settings.iter().flat_map(|(k, v)| [k.as_str(), v.as_str()]);
    let argv: Vec<&str> = ["CONFIG", "SET"].into_iter().chain(pairs).collect();
    node.call(&argv).await?.ok()
}

/// Sets `cluster-ping-interval`, in milliseconds. Pings that are then due go out within 100 ms.
pub async fn set_ping_interval(node: &dyn Connection, ms: u32) -> Result<(), ValkeyError> {
    node.call(&["CONFIG", "SET", PING_INTERVAL, &ms.to_string()]).await?.ok()
}

/// Switches a node to plain text or TLS with one `CONFIG SET`.
///
/// Switching to TLS first disconnects all clients, so that none stays on plaintext. The commands are
/// pipelined, so the node accepts nothing else in between.
///
/// This connection stays open. Replication and cluster bus connections stay open until the peer
/// reconnects; peers learn the new port within a second.
pub async fn switch_tls_mode(node: &dyn Connection, to: TlsMode) -> Result<(), ValkeyError> {
    let settings = to.settings();
    let config_set =
        ["CONFIG", "SET"].into_iter().chain(settings.iter().flat_map(|(key, value)| [*key, value.as_str()]));
    let mut pipeline = match to {
        TlsMode::Plain => Vec::new(),
        TlsMode::Tls => {
            vec![vec!["CLIENT", "KILL", "TYPE", "normal"], vec!["CLIENT", "KILL", "TYPE", "pubsub"]]
        }
    };
    pipeline.push(config_set.collect());
    let mut responses = node.call_many(&pipeline).await;
    responses.pop().unwrap_or(Err(ValkeyError::Reset))?.ok()?;
    responses.into_iter().try_for_each(|reply| reply?.int().map(|_| ()))
}

/// `ACL SETUSER`. Adds to the user's existing rules, unless the first rule is `reset`.
pub async fn acl_setuser(node: &dyn Connection, user: &str, rules: &[&str]) -> Result<(), ValkeyError> {
    let argv = [&["ACL", "SETUSER", user], rules].concat();
    node.call(&argv).await?.ok()
}

/// `ACL GETUSER`. Returns `None` for a user that does not exist.
pub async fn acl_getuser(node: &dyn Connection, user: &str) -> Result<Option<AclUser>, ValkeyError> {
    AclUser::parse(&node.call(&["ACL", "GETUSER", user]).await?)
}

/// `ACL DELUSER`. Closes the user's connections. Succeeds if the user does not exist.
pub async fn acl_deluser(node: &dyn Connection, user: &str) -> Result<(), ValkeyError> {
    node.call(&["ACL", "DELUSER", user]).await?.int().map(|_| ())
}

/// `ACL LIST`: every user with all rules, passwords as SHA-256.
pub async fn acl_list(node: &dyn Connection) -> Result<AclList, ValkeyError> {
    parse_acl_list(&node.call(&["ACL", "LIST"]).await?)
}

/// `CLUSTER ADDSLOTSRANGE`. The whole command is rejected if any of the slots already has an owner.
pub async fn add_slots(node: &dyn Connection, slots: &Slots) -> Result<(), ValkeyError> {
    let range_bounds: Vec<String> =
        slots.ranges().iter().flat_map(|r| [r.first.to_string(), r.last.to_string()]).collect();
    let argv: Vec<&str> =
        ["CLUSTER", "ADDSLOTSRANGE"].into_iter().chain(range_bounds.iter().map(String::as_str)).collect();
    node.call(&argv).await?.ok()
}

/// `CLUSTER SET-CONFIG-EPOCH`. Only accepted while the node has no peers and its epoch is 0.
pub async fn set_config_epoch(node: &dyn Connection, epoch: u64) -> Result<(), ValkeyError> {
    node.call(&["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()]).await?.ok()
}

/// `CLUSTER BUMPEPOCH`. Replies `BUMPED n` or `STILL n`.
pub async fn bump_epoch(node: &dyn Connection) -> Result<(), ValkeyError> {
    node.call(&["CLUSTER", "BUMPEPOCH"]).await.map(|_| ())
}

/// `CLUSTER REPLICATE`. The node must know the primary and, unless it is already a replica, have no
/// slots or keys.
pub async fn cluster_replicate(node: &dyn Connection, primary: &NodeId) -> Result<(), ValkeyError> {
    node.call(&["CLUSTER", "REPLICATE", primary.as_str()]).await?.ok()
}

/// `CLUSTER FORGET`. The node also bans the ID for 60 s.
pub async fn cluster_forget(node: &dyn Connection, id: &NodeId) -> Result<(), ValkeyError> {
    node.call(&["CLUSTER", "FORGET", id.as_str()]).await?.ok()
}

/// `CLUSTER FAILOVER`, sent to the replica. `OK` means that it has started, not that it will
/// succeed.
pub async fn cluster_failover(node: &dyn Connection, kind: Failover) -> Result<(), ValkeyError> {
    let argv: &[&str] = match kind {
        Failover::Planned => &["CLUSTER", "FAILOVER"],
        Failover::Force => &["CLUSTER", "FAILOVER", "FORCE"],
        Failover::Takeover => &["CLUSTER", "FAILOVER", "TAKEOVER"],
    };
    node.call(argv).await?.ok()
}

/// `CLUSTER MIGRATESLOTS` (Valkey 9.0 and newer), sent to the slot owner. `OK` means that the slot
/// migration has started, not that it will succeed.
pub async fn migrate_slots(node: &dyn Connection, slots: &Slots, to: &NodeId) -> Result<(), ValkeyError> {
    let range_bounds: Vec<String> =
        slots.ranges().iter().flat_map(|r| [r.first.to_string(), r.last.to_string()]).collect();
    let ranges = range_bounds.iter().map(String::as_str);
    let argv: Vec<&str> = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"]
        .into_iter()
        .chain(ranges)
        .chain(["NODE", to.as_str()])
        .collect();
    node.call(&argv).await?.ok()
}

/// Whether the node is the source of a slot migration in progress. Always `false` before Valkey 9.0.
pub async fn is_exporting_slots(node: &dyn Connection) -> Result<bool, ValkeyError> {
    runs_slot_migration(node, false).await
}

/// Whether an atomic slot migration to this node is running.
pub async fn is_importing_slots(node: &dyn Connection) -> Result<bool, ValkeyError> {
    runs_slot_migration(node, true).await
}

async fn runs_slot_migration(node: &dyn Connection, incoming: bool) -> Result<bool, ValkeyError> {
    // An older node would count the unknown command as an error.
    if info(node, &["server"]).await?.version()? < SLOT_MIGRATION_SINCE {
        return Ok(false);
    }
    let jobs = parse_slot_migrations(&node.call(&["CLUSTER", "GETSLOTMIGRATIONS"]).await?, 0)?;
    Ok(jobs.iter().any(|job| job.incoming == incoming && job.state == MigrationState::Running))
}

/// `CLUSTER CANCELSLOTMIGRATIONS`. The slots stay on this node. Succeeds if no migration is in
/// progress.
pub async fn cancel_slot_migrations(node: &dyn Connection) -> Result<(), ValkeyError> {
    match node.call(&["CLUSTER", "CANCELSLOTMIGRATIONS"]).await {
        Ok(_) | Err(ValkeyError::Server(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns this connection's client ID.
pub async fn client_id(node: &dyn Connection) -> Result<String, ValkeyError> {
    Ok(node.call(&["CLIENT", "ID"]).await?.int()?.to_string())
}

/// Returns the `CLIENT LIST` line for a client ID, or an empty string if that connection is closed.
pub async fn client_line(node: &dyn Connection, id: &str) -> Result<String, ValkeyError> {
    Ok(node.call(&["CLIENT", "LIST", "ID", id]).await?.lossy_text()?.into_owned())
}

/// Closes the replica connections whose address satisfies `should_disconnect`. The address is `None` for a
/// connection over the Unix socket.
pub async fn disconnect_replicas(
    node: &dyn Connection,
    should_disconnect: impl Fn(Option<IpAddr>) -> bool + Send + Sync,
) -> Result<(), ValkeyError> {
    let list = node.call(&["CLIENT", "LIST", "TYPE", "replica"]).await?;
    let list = list.lossy_text()?;
    let address =
        |line| client_field(line, "addr=")?.parse().ok().map(|addr: SocketAddr| addr.ip().to_canonical());
    let ids = list
        .lines()
        .filter(|line| should_disconnect(address(line)))
        .filter_map(|line| client_field(line, "id="));
    let pipeline: Vec<Vec<&str>> = ids.map(|id| vec!["CLIENT", "KILL", "ID", id]).collect();
    if pipeline.is_empty() {
        return Ok(());
    }
    node.call_many(&pipeline).await.into_iter().try_for_each(|reply| reply.map(|_| ()))
}

/// Closes these users' connections, except replication connections.
pub async fn disconnect_users<'a>(
    node: &dyn Connection,
    users: impl Iterator<Item = &'a str>,
) -> Result<(), ValkeyError> {
    let kill = |user| ["normal", "pubsub"].map(|kind| vec!["CLIENT", "KILL", "USER", user, "TYPE", kind]);
    let pipeline: Vec<Vec<&str>> = users.flat_map(kill).collect();
    node.call_many(&pipeline).await.into_iter().try_for_each(|reply| reply.map(|_| ()))
}

/// `CLIENT LIST`, filtered to application connections.
pub async fn applications(node: &dyn Connection) -> Result<Vec<ApplicationClient>, ValkeyError> {
    Ok(parse_applications(&node.call(&["CLIENT", "LIST"]).await?.lossy_text()?).collect())
}

/// Pipelines `CLIENT KILL ID` for each ID.
pub async fn disconnect_ids(node: &dyn Connection, ids: &[String]) -> Result<(), ValkeyError> {
    let pipeline: Vec<Vec<&str>> = ids.iter().map(|id| vec!["CLIENT", "KILL", "ID", id]).collect();
    node.call_many(&pipeline).await.into_iter().try_for_each(|reply| reply.map(|_| ()))
}

/// The slot state to set with `CLUSTER SETSLOT`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotState<'a> {
    /// The slot is being imported from the given node.
    Importing(&'a NodeId),
    /// The slot is being migrated to the given node.
    Migrating(&'a NodeId),
    /// The given node owns the slot.
    Node(&'a NodeId),
    /// The slot is not being migrated.
    Stable,
}

/// Pipelines `CLUSTER SETSLOT` for each slot. On Valkey 8.0 and later, each command waits up to 2 s for
/// the replicas. Reads all replies, then returns the first error.
pub async fn set_slots(
    node: &dyn Connection,
    slots: &[u16],
    state: SlotState<'_>,
) -> Result<(), ValkeyError> {
    let (state_arg, id) = match state {
        SlotState::Importing(id) => ("IMPORTING", Some(id)),
        SlotState::Migrating(id) => ("MIGRATING", Some(id)),
        SlotState::Node(id) => ("NODE", Some(id)),
        SlotState::Stable => ("STABLE", None),
    };
    let slots: Vec<String> = slots.iter().map(u16::to_string).collect();
    let command_for =
        |slot| ["CLUSTER", "SETSLOT", slot, state_arg].into_iter().chain(id.map(NodeId::as_str));
    let pipeline: Vec<Vec<&str>> = slots.iter().map(|slot| command_for(slot.as_str()).collect()).collect();
    node.call_many(&pipeline).await.into_iter().try_for_each(|response| response?.ok())
}

/// A key name, which may contain arbitrary bytes.
pub type Key = Vec<u8>;

/// Pipelines key commands against one database, then switches the connection back to database 0.
async fn in_database(
    node: &dyn Connection,
    database: u32,
    commands: Vec<Vec<&[u8]>>,
) -> Result<Vec<Result<Reply, ValkeyError>>, ValkeyError> {
    if database == 0 {
        return Ok(node.call_many_bytes(&commands).await);
    }
    let database_arg = database.to_string();
    let select = |database_arg| vec![&b"SELECT"[..], database_arg];
    let pipeline: Vec<Vec<&[u8]>> =
        [select(database_arg.as_bytes())].into_iter().chain(commands).chain([select(&b"0"[..])]).collect();
    let mut responses = node.call_many_bytes(&pipeline).await.into_iter();
    for select_reply in [responses.next(), responses.next_back()] {
        select_reply.unwrap_or(Err(ValkeyError::Reset))?.ok()?;
    }
    Ok(responses.collect())
}

/// A batch of keys from one database, grouped by slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyListing {
    /// The keys of each slot, in the order that the slots were requested.
    pub keys: Vec<Vec<Key>>,
    /// Whether the node was still a primary after listing the keys.
    pub is_primary: bool,
    /// The databases that hold keys, in any slot.
    pub databases: BTreeSet<u32>,
}

/// Lists up to `count` keys per slot in this database, using one pipeline.
pub async fn keys_in_slots(
    node: &dyn Connection,
    database: u32,
    slots: &[u16],
    count: usize,
) -> Result<KeyListing, ValkeyError> {
    let count = count.to_string();
    let slots: Vec<String> = slots.iter().map(u16::to_string).collect();
    let mut pipeline: Vec<Vec<&[u8]>> = Vec::with_capacity(slots.len() + 2);
    for slot in &slots {
        pipeline.push(["CLUSTER", "GETKEYSINSLOT", slot, &count].map(str::as_bytes).to_vec());
    }
    pipeline.extend([vec![&b"INFO"[..], &b"keyspace"[..]], vec![&b"ROLE"[..]]]);
    let mut responses = in_database(node, database, pipeline).await?;
    let mut pop_reply = || responses.pop().unwrap_or(Err(ValkeyError::Reset));
    let is_primary = match pop_reply()? {
        Reply::List(role) => matches!(role.first(), Some(Reply::Text(t)) if t == "master"),
        _ => return Err(ValkeyError::Protocol("ROLE did not return a list".to_owned())),
    };
    let databases = Info::parse(&pop_reply()?.lossy_text()?)?.used_databases();
    let listed = responses.into_iter().map(|response| match response? {
        Reply::List(keys) => keys.iter().map(Reply::bytes).collect(),
        _ => Err(ValkeyError::Protocol("GETKEYSINSLOT did not return a list".to_owned())),
    });
    Ok(KeyListing { keys: listed.collect::<Result<_, ValkeyError>>()?, is_primary, databases })
}

/// Lists up to `count` keys of each slot in each database that is in use.
pub async fn keys_in_all_databases(
    node: &dyn Connection,
    slots: &[u16],
    count: usize,
) -> Result<BTreeMap<u32, Vec<Vec<Key>>>, ValkeyError> {
    let (mut by_database, mut next_database) = (BTreeMap::new(), Some(0));
    while let Some(database) = next_database {
        let listed = keys_in_slots(node, database, slots, count).await?;
        next_database = listed.databases.range(database + 1..).next().copied();
        by_database.insert(database, listed.keys);
    }
    Ok(by_database)
}

/// Pipelines `CLUSTER COUNTKEYSINSLOT` for each slot. Only counts keys in database 0.
pub async fn count_keys_in_slots(node: &dyn Connection, slots: &[u16]) -> Result<Vec<u64>, ValkeyError> {
    let slots: Vec<String> = slots.iter().map(u16::to_string).collect();
    let pipeline: Vec<Vec<&str>> =
        slots.iter().map(|slot| vec!["CLUSTER", "COUNTKEYSINSLOT", slot]).collect();
    node.call_many(&pipeline).await.into_iter().map(|count| Ok(count?.int()?.unsigned_abs())).collect()
}

/// Pipelines `MEMORY USAGE` for each key and returns the sizes in bytes. A missing key has size 0,
/// including when the node replies `ASK` because its slot is migrating.
pub async fn memory_usage(
    node: &dyn Connection,
    database: u32,
    keys: &[&Key],
) -> Result<Vec<u64>, ValkeyError> {
    let pipeline: Vec<Vec<&[u8]>> = keys.iter().map(|k| vec![&b"MEMORY"[..], &b"USAGE"[..], k]).collect();
    let responses = in_database(node, database, pipeline).await?;
    let bytes = |response| match response {
        Ok(Reply::Nil) => Ok(0),
        Err(ValkeyError::Server(text)) if text.starts_with("ASK ") => Ok(0),
        other => Ok(u64::try_from(other?.int()?).unwrap_or(0)),
    };
    responses.into_iter().map(bytes).collect()
}

/// Pipelines `MIGRATE … REPLACE AUTH2 … KEYS …` for each slot's keys. The keys keep their database
/// number, and `total_timeout` is split between the slots.
///
/// An earlier attempt that timed out may have left a key on both nodes. The source's copy wins, because
/// clients have been using it. Keys that no longer exist are skipped.
pub async fn migrate_keys(
    node: &dyn Connection,
    (host, port): (&str, &str),
    (user, password): (&str, &str),
    total_timeout: Duration,
    (database, slots): (u32, &[Vec<Key>]),
) -> Result<(), ValkeyError> {
    let timeout = (total_timeout.as_millis() / slots.len().max(1) as u128).to_string();
    let database_arg = database.to_string();
    let fixed_args =
        ["MIGRATE", host, port, "", &database_arg, &timeout, "REPLACE", "AUTH2", user, password, "KEYS"];
    let commands = slots
        .iter()
        .map(|keys| fixed_args.iter().map(|arg| arg.as_bytes()).chain(keys.iter().map(Vec::as_slice)));
    let pipeline: Vec<Vec<&[u8]>> = commands.map(Iterator::collect).collect();
    in_database(node, database, pipeline).await?.into_iter().try_for_each(|response| {
        match response?.text()? {
            "OK" | "NOKEY" => Ok(()),
            other => Err(ValkeyError::Protocol(format!("MIGRATE returned {other:?}"))),
        }
    })
}

/// `FLUSHALL ASYNC`. Grants `user` the permission just before the command and revokes it afterwards, so the
/// operator's user cannot drop keys at any other time.
pub async fn flush_all(node: &dyn Connection, user: &str) -> Result<(), ValkeyError> {
    let pipeline = [
        vec!["ACL", "SETUSER", user, "+flushall"],
        vec!["FLUSHALL", "ASYNC"],
        vec!["ACL", "SETUSER", user, "-flushall"],
    ];
    node.call_many(&pipeline).await.into_iter().try_for_each(|response| response?.ok())
}

/// `MEMORY PURGE`: returns the allocator's free pages to the kernel.
pub async fn purge_memory(node: &dyn Connection) -> Result<(), ValkeyError> {
    node.call(&["MEMORY", "PURGE"]).await?.ok()
}

/// Shuts the node down immediately, even during a script.
pub async fn shut_down(node: &dyn Connection) -> Result<(), ValkeyError> {
    match node.call(&["SHUTDOWN", "NOSAVE", "NOW", "FORCE"]).await {
        // On success, the node exits without replying.
        Ok(_) | Err(ValkeyError::Reset) => Ok(()),
        Err(error) => Err(error),
    }
}
