//! Parses the `node` lines of a planner test case.

use valkey_cluster_core::model::memory_pressure::lowered_maxmemory::Maxmemory;
use valkey_cluster_core::model::node::{PRIMARY_USER, STALE_USER};
use valkey_cluster_core::model::resident::Resident;
use valkey_cluster_core::model::{
    CertificateSet, Fingerprint, Memory, MigrationState, NodeId, NodeReport, Observed, PodUid, ProbeFailure,
    ReplicationLink, Role, SlotMigration, Slots, Snapshot, TlsMode,
};
use valkey_cluster_core::resources::tls::secret as files;

use super::accounts::apply_node_users;
use super::base::{node_id, rebuild_peer_lists};
use super::host_names::set_endpoint_type;
use super::modules::load_modules;
use super::words::{ParseResult, parse, parse_member, split_pair};

pub(super) fn parse_probe_failure(text: &str) -> Result<ProbeFailure, String> {
    Ok(match text {
        "Refused" => ProbeFailure::Refused,
        "Timeout" => ProbeFailure::Timeout,
        "Reset" => ProbeFailure::Reset,
        "Auth" => ProbeFailure::Auth,
        "TooManyClients" => ProbeFailure::TooManyClients,
        "Busy" => ProbeFailure::Busy,
        _ => return Err(format!("unknown probe failure {text:?}")),
    })
}

pub(super) fn apply_node(s: &mut Snapshot, uid: &PodUid, word: &str) -> ParseResult {
    let (key, value) = split_pair(word);
    if key == "silent" {
        s.valkey.nodes.insert(uid.clone(), Observed::Unreachable(parse_probe_failure(value)?));
        return Ok(());
    }
    if key == "known" {
        rebuild_peer_lists(s);
        return Ok(());
    }
    if key == "refers" {
        return set_endpoint_type(s, uid, value);
    }
    let Some(Observed::Reported(n)) = s.valkey.nodes.get_mut(uid) else {
        return Err("the node is missing or unreachable".to_owned());
    };
    // says=<ID>: the node reports this ID instead of its original one
    if key == "says" {
        let real_id = std::mem::replace(&mut n.id, NodeId::new(value));
        // Another node now has this address, so probing for the original ID fails.
        s.valkey.podless_nodes.insert(real_id, Observed::Unreachable(ProbeFailure::Refused));
        return Ok(());
    }
    match key {
        "primary" => n.role = Role::Primary { slots: value.replace(',', " ").parse::<Slots>()? },
        "replica" => {
            let (shard, index) = parse_member(value)?;
            n.role = Role::Replica {
                of: node_id(shard, index),
                link: ReplicationLink { up: true, syncing: false, offset: 1, idle_seconds: 0 },
            };
        }
        // follows=<node ID>: a replica of any node, with its link down
        "follows" => {
            n.role = Role::Replica {
                of: NodeId::new(value),
                link: ReplicationLink { up: false, syncing: false, offset: 1, idle_seconds: 0 },
            };
        }
        "link" => apply_link(n, value)?,
        "offset" | "idle" => match &mut n.role {
            Role::Replica { link, .. } if key == "idle" => link.idle_seconds = parse(value)?,
            Role::Replica { link, .. } => link.offset = parse(value)?,
            Role::Primary { .. } => return Err("the node is not a replica".to_owned()),
        },
        "epoch" => n.epoch = parse(value)?,
        "uptime" => n.uptime_ms = parse(value)?,
        "tls" => {
            n.config.extend(files::certificate_settings(&parse_certificate_set(value)?));
            n.config.insert("tls-auth-clients".into(), "optional".into());
        }
        "speaks" => set_tls_mode(n, value)?,
        "modules" => load_modules(n, value)?,
        "indexes" => n.modules.search_indexes = parse(value)?,
        "indexing" => n.modules.is_indexing = true,
        "keys" => n.keys = parse(value)?,
        "isolated" => n.peers.entries_mut().clear(),
        "admitted" => {
            n.replication_enabled = parse(value)?;
            n.users = Some(super::base::acl_list(&["old"], n.version, n.replication_enabled));
        }
        "state" => n.state_ok = value == "ok",
        "loading" => n.loading = true,
        "data" => n.memory.get_or_insert_default().data = parse(value)?,
        "used" => n.memory.get_or_insert_default().used = parse(value)?,
        "limit" => n.memory.get_or_insert_default().limit = parse(value)?,
        "resident" => n.memory.get_or_insert_default().resident = parse_resident(value)?,
        "maxmemory" => n.config.extend(parse_maxmemory(value)?.settings()),
        "evicted" => n.evicted_clients = parse(value)?,
        "policy" => apply_policy(n.memory.get_or_insert_default(), value)?,
        // waiting=<IP>: this replica is waiting for a full sync
        "waiting" => drop(n.syncs.receivers.insert(value.parse().ok())),
        "forked" => n.syncs.is_forked = true,
        // overflows=<number of connections closed for exceeding their output buffer limit>
        "overflows" => n.syncs.overflows = parse(value)?,
        "stale" => n.config.extend(
            [(PRIMARY_USER, STALE_USER), ("cluster-replica-no-failover", "yes")]
                .map(|(k, v)| (k.into(), v.into())),
        ),
        "out" => {
            drop(
                n.open_slots.outgoing.insert(parse_migration_peer(value)?.0, parse_migration_peer(value)?.1),
            );
        }
        "in" => {
            drop(
                n.open_slots.incoming.insert(parse_migration_peer(value)?.0, parse_migration_peer(value)?.1),
            );
        }
        // An outgoing (`job`) or incoming migration of entire slots.
        "job" | "incoming" => {
            let (other, slots) = parse_migration_peer(value)?;
            let failed = value.ends_with(":failed");
            let state = if failed { MigrationState::Failed } else { MigrationState::Running };
            let message = if failed { "it says why".to_owned() } else { String::new() };
            n.slot_migrations.push(SlotMigration {
                incoming: key == "incoming",
                slots,
                other: Some(other),
                state,
                message,
                age_ms: 200,
            });
        }
        "version" => {
            n.version = value.parse()?;
            n.users = Some(super::base::acl_list(&["old"], n.version, n.replication_enabled));
        }
        "online" => {
            n.online_replicas =
                value.split(',').filter(|t| !t.is_empty()).map(parse).collect::<Result<_, _>>()?;
        }
        _ => match key.strip_prefix("config.") {
            Some(k) if value.is_empty() => drop(n.config.remove(k)),
            Some(k) => drop(n.config.insert(k.to_owned(), value.to_owned())),
            None => apply_node_users(n, key, value)?,
        },
    }
    Ok(())
}

/// Parses `allkeys`, or `volatile:<percentage of keys with a TTL>`.
fn apply_policy(memory: &mut Memory, value: &str) -> ParseResult {
    if let Some(share) = value.strip_prefix("volatile:") {
        (memory.evicts_only_expiring, memory.expiring_percent) = (true, parse(share)?);
    }
    memory.evicts = value == "allkeys" || memory.expiring_percent > 0;
    Ok(())
}

/// Parses `<shard>-<index>:<slots>`: the node at the other end of a migration, and its slots.
fn parse_migration_peer(value: &str) -> Result<(NodeId, Slots), String> {
    let mut parts = value.split(':');
    let (shard, index) = parse_member(parts.next().unwrap_or_default())?;
    Ok((node_id(shard, index), parts.next().unwrap_or_default().replace(',', " ").parse()?))
}

pub(super) fn apply_link(n: &mut NodeReport, value: &str) -> ParseResult {
    let Role::Replica { link, .. } = &mut n.role else { return Err("the node is not a replica".to_owned()) };
    *link = match value {
        "up" => ReplicationLink { up: true, syncing: false, ..*link },
        "down" => ReplicationLink { up: false, syncing: false, ..*link },
        "syncing" => ReplicationLink { up: false, syncing: true, ..*link },
        _ => return Err(format!("unknown link {value:?}")),
    };
    Ok(())
}

/// Parses `<total>/<allocated>[/<purgeable>]`, in MiB.
fn parse_resident(text: &str) -> Result<Resident, String> {
    match *parse_mebibytes(text)? {
        [total, allocated] => Ok(Resident { total, allocated, ..Resident::default() }),
        [total, allocated, purgeable] => Ok(Resident { total, allocated, purgeable, buffers: 0 }),
        _ => Err("expected <total>/<allocated>[/<purgeable>]".to_owned()),
    }
}

/// Parses `<current>/<usual>`, in MiB.
fn parse_maxmemory(text: &str) -> Result<Maxmemory, String> {
    let [current, usual] = *parse_mebibytes(text)? else {
        return Err("expected <current>/<usual>".to_owned());
    };
    Ok(Maxmemory { current, usual })
}

fn parse_mebibytes(text: &str) -> Result<Vec<u64>, String> {
    text.split('/').map(|mib| Ok(parse::<u64>(mib)? << 20)).collect()
}

/// Sets whether clients, replication and the cluster bus use TLS; with `half` the bus does not.
pub(super) fn set_tls_mode(n: &mut NodeReport, mode_name: &str) -> ParseResult {
    let mode = match mode_name {
        "plain" => TlsMode::Plain,
        "tls" | "half" => TlsMode::Tls,
        _ => return Err("expected plain, tls or half".to_owned()),
    };
    n.config.extend(mode.settings().map(|(key, value)| (key.to_owned(), value)));
    if mode_name == "half" {
        n.config.insert("tls-cluster".into(), "no".into());
    }
    Ok(())
}

pub(super) fn parse_certificate_set(text: &str) -> Result<CertificateSet, String> {
    let (authorities, leaf) = text.split_once('/').ok_or("<ca>+<ca>/<certificate>")?;
    Ok(CertificateSet {
        authorities: authorities.split('+').map(Fingerprint::from).collect(),
        leaf: leaf.into(),
    })
}
