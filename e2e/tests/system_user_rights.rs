//! Verifies least privilege for the operator's system users, on real servers of every version. Removing
//! any single permission must make the server deny a command that the user needs.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod common;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use ledger::resp::{Access as Login, Connection, Credentials, Reply, tag_for};
use sandbox::valkey_releases::ValkeyRoot;
use valkey_cluster_operator::resources::system_users::{
    EXPORTER_USER, HAND_OVER_PERMISSION, IMPORT_PERMISSIONS, OPERATOR_USER, REPLICATION_USER,
    ROLE_PERMISSION, user_permissions,
};
use valkey_cluster_operator::valkey::protocol::guard_commands;
use valkey_cluster_operator::valkey::{
    ConnectOptions, Connection as Node, Connector, FredConnector, commands, functions, pause,
};

use common::processes::{Processes, node_config};
use common::shape::ClusterShape;
use common::{REPLY_TIMEOUT, all_versions, call_node, run_alone, wait_until};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);
const PASSWORD: &str = "0123456789abcdef";

/// Starts two servers on which `user` has all its permissions except `omitted`, which may be empty.
fn servers(root: &ValkeyRoot, user: &str, omitted: &str, config_lines: &str) -> Processes {
    let rules: Vec<&str> = user_permissions(user).filter(|permission| *permission != omitted).collect();
    let acl = format!("user default on nopass ~* &* +@all\nuser {user} on >{PASSWORD} {}\n", rules.join(" "));
    let config = node_config().with_acl(&acl).with_lines(config_lines);
    Processes::start(root, 2, config)
}

/// Returns the commands and keys denied to `user`, according to the ACL log.
async fn acl_denials(node: SocketAddr, user: &str) -> Vec<String> {
    let log = call_node(node, &["ACL", "LOG", "100"]).await;
    let entry = |entry: &Reply| {
        let fields = entry.items()?;
        let field = |name: &str| fields.chunks(2).find(|f| f[0].text() == Some(name))?[1].text();
        (field("username") == Some(user))
            .then(|| format!("{} {}", field("reason").unwrap(), field("object").unwrap()))
    };
    log.items().unwrap().iter().filter_map(entry).collect()
}

/// Connects as the operator's user.
async fn connect_as_operator(addr: SocketAddr) -> Box<dyn Node> {
    let (username, password) = (Some(OPERATOR_USER.to_owned()), Some(PASSWORD.to_owned()));
    FredConnector
        .connect(addr, &ConnectOptions { username, password, ..ConnectOptions::default() })
        .await
        .unwrap()
}

/// Sends every command that the operator uses. Errors are ignored, because denials appear in the ACL
/// log.
async fn run_operator_commands(node: &dyn Node, other: SocketAddr) {
    let _ = commands::ping(node).await;
    let _ = commands::info(node, &["server"]).await;
    let _ = commands::my_id(node).await;
    let _ = commands::keys_in_slots(node, 1, &[0], 10).await;
    let _ = node.call(&["DBSIZE"]).await;
    let _ = commands::config_get(node, &["maxmemory"]).await;
    let _ = commands::config_set(node, &BTreeMap::from([("maxmemory".to_owned(), "0".to_owned())])).await;
    let _ = commands::acl_setuser(node, "app", &["on"]).await;
    let _ = commands::acl_getuser(node, "app").await;
    let _ = commands::acl_list(node).await;
    let _ = commands::acl_deluser(node, "app").await;
    let _ = node.call(&["CLIENT", "KILL", "TYPE", "pubsub"]).await;
    let _ = node.call(&["CLIENT", "UNBLOCK", "0"]).await;
    let _ = node.call(&["CLIENT", "NO-EVICT", "ON"]).await;
    let _ = commands::purge_memory(node).await;
    // The plugin sends these two for `top`.
    let _ = node.call(&["SLOWLOG", "GET"]).await;
    let _ = node.call(&["ACL", "LOG"]).await;
    // This form needs the same permission as the real command, but leaves the server running.
    let _ = node.call(&["SHUTDOWN", "ABORT"]).await;
    let _ = node.call(&["READONLY"]).await;
    let _ = node.call(&["XREAD", "BLOCK", "1", "STREAMS", "fence", "$"]).await;
    let _ = pause::send(node, &guard_commands::admit(1, 1)).await;
    let _ = commands::disconnect_replicas(node, |_| true).await;
    let _ = commands::memory_usage(node, 0, &[&b"key".to_vec()]).await;
    let _ =
        functions::load_library(node, b"#!lua name=lib\nserver.register_function('f', function() end)").await;
    let _ = functions::list_libraries(node).await;
    let _ = functions::delete_library(node, "lib").await;
    let (host, port) = (other.ip().to_string(), other.port().to_string());
    let key = [vec![b"key".to_vec()]];
    let _ =
        commands::migrate_keys(node, (&host, &port), (OPERATOR_USER, PASSWORD), COMMAND_TIMEOUT, (0, &key))
            .await;
}

/// Number of server pairs to run concurrently. Each is mostly idle during its two-second startup delay.
const CONCURRENCY: usize = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_needs_every_permission() {
    let _alone = run_alone().await;
    let omissions: Vec<&str> =
        user_permissions(OPERATOR_USER).filter(|permission| permission.starts_with(['+', '~'])).collect();
    let omissions: Vec<&str> = [""].into_iter().chain(omissions).collect();
    for root in all_versions() {
        for batch in omissions.chunks(CONCURRENCY) {
            join_all(batch.iter().map(|omitted| check_operator_without(root, omitted))).await;
        }
    }
}

/// Checks that the operator is denied a command or key without the permission `omitted`. If `omitted` is
/// empty, nothing may be denied.
async fn check_operator_without(root: &ValkeyRoot, omitted: &str) {
    let servers = servers(root, OPERATOR_USER, omitted, "");
    let (first_node, second_node) = (servers.addr(0), servers.addr(1));
    call_node(first_node, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).await;
    wait_until("the cluster state to be ok", async || {
        call_node(first_node, &["CLUSTER", "INFO"]).await.text().unwrap().contains("cluster_state:ok")
    })
    .await;
    call_node(first_node, &["SET", "key", "value"]).await;
    run_operator_commands(&*connect_as_operator(first_node).await, second_node).await;
    let denials =
        [acl_denials(first_node, OPERATOR_USER).await, acl_denials(second_node, OPERATOR_USER).await]
            .concat();
    let message = format!("Valkey {} without {omitted:?}: refused {denials:?}", root.version);
    match omitted.split_at_checked(1) {
        None => assert!(denials.is_empty(), "{message}"),
        Some(("~", _)) => assert!(denials.iter().any(|f| f.starts_with("key ")), "{message}"),
        Some((_, command)) => {
            let expected = format!("command {command}");
            assert!(
                denials.iter().any(|f| *f == expected || f.starts_with(&format!("{expected}|"))),
                "{message}"
            );
        }
    }
}

/// The commands that `redis_exporter` (<https://github.com/oliver006/redis_exporter>) sends to scrape a
/// cluster node when configured not to read settings.
const SCRAPE_COMMANDS: [&[&str]; 7] = [
    &["CLIENT", "SETNAME", "redis_exporter"],
    &["PING"],
    &["INFO", "ALL"],
    &["CLUSTER", "INFO"],
    &["LATENCY", "LATEST"],
    &["LATENCY", "HISTOGRAM"],
    &["SLOWLOG", "LEN"],
];
/// Exporter commands that are denied on purpose. `CONFIG GET` reveals the replication password, and
/// `SLOWLOG GET` reveals client data.
const DENIED_COMMANDS: [&[&str]; 2] = [&["CONFIG", "GET", "*"], &["SLOWLOG", "GET", "1"]];

/// Runs the commands as the exporter's user and returns those that were denied.
async fn denied_to_exporter(addr: SocketAddr, commands: &[&[&str]]) -> Vec<String> {
    let login = Credentials { user: Some(EXPORTER_USER.to_owned()), password: Some(PASSWORD.to_owned()) };
    let mut connection =
        Connection::open(&Login::default().with_login(login), addr, REPLY_TIMEOUT).await.unwrap();
    let mut denied = Vec::new();
    for command in commands {
        let reply = connection.call(command, REPLY_TIMEOUT).await.unwrap();
        let name_parts = command.iter().take(2).map(|w| w.to_ascii_lowercase()).collect::<Vec<_>>();
        match reply.error() {
            Some(why) if why.starts_with("NOPERM") => denied.push(name_parts.join("|")),
            Some(why) => panic!("{command:?}: {why}"),
            None => {}
        }
    }
    denied
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exporter_needs_every_permission() {
    let _alone = run_alone().await;
    for root in all_versions() {
        let granted: Vec<&str> = user_permissions(EXPORTER_USER)
            .filter(|permission| permission.starts_with(['+', '~', '&']))
            .collect();
        assert!(
            granted.iter().all(|permission| permission.starts_with('+')),
            "the exporter should have no key or channel permissions: {granted:?}"
        );
        for omitted in granted {
            let servers = servers(root, EXPORTER_USER, omitted, "");
            let denials = denied_to_exporter(servers.addr(0), &SCRAPE_COMMANDS).await;
            let expected = omitted.trim_start_matches('+');
            let is_expected = |f: &String| f == expected || f.split('|').next() == Some(expected);
            assert!(
                denials.len() == 1 && denials.iter().all(is_expected),
                "Valkey {} without {omitted}: {denials:?}",
                root.version
            );
        }
        let servers = servers(root, EXPORTER_USER, "", "");
        assert!(
            denied_to_exporter(servers.addr(0), &SCRAPE_COMMANDS).await.is_empty(),
            "Valkey {}",
            root.version
        );
        let withheld = denied_to_exporter(servers.addr(0), &DENIED_COMMANDS).await;
        assert_eq!(withheld, ["config|get", "slowlog|get"], "Valkey {}", root.version);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replication_needs_every_permission() {
    let _alone = run_alone().await;
    let lines = format!(
        "cluster-enabled no\nprimaryuser {REPLICATION_USER}\nprimaryauth {PASSWORD}\nrepl-diskless-sync yes\n\
         repl-diskless-sync-delay 0\ndual-channel-replication-enabled yes\n"
    );
    for root in all_versions() {
        // The `operator_absent` scenario tests the preStop hook's permissions.
        let hook_permissions = [ROLE_PERMISSION, HAND_OVER_PERMISSION];
        for permission in user_permissions(REPLICATION_USER)
            .filter(|permission| permission.starts_with('+') && !hook_permissions.contains(permission))
        {
            let servers = servers(root, REPLICATION_USER, permission, &lines);
            let (primary, replica) = (servers.addr(0), servers.addr(1));
            call_node(replica, &["REPLICAOF", &primary.ip().to_string(), &primary.port().to_string()]).await;
            let expected = format!("command {}", permission.trim_start_matches('+'));
            wait_until(&format!("Valkey {} to refuse {permission}", root.version), async || {
                acl_denials(primary, REPLICATION_USER).await.contains(&expected)
            })
            .await;
        }
        let servers = servers(root, REPLICATION_USER, "", &lines);
        let (primary, replica) = (servers.addr(0), servers.addr(1));
        call_node(replica, &["REPLICAOF", &primary.ip().to_string(), &primary.port().to_string()]).await;
        wait_until("the link to be up", async || {
            call_node(replica, &["INFO", "replication"])
                .await
                .text()
                .unwrap()
                .contains("master_link_status:up")
        })
        .await;
        assert!(acl_denials(primary, REPLICATION_USER).await.is_empty(), "Valkey {}", root.version);
    }
}

/// Two primaries that move a slot back and forth with `CLUSTER MIGRATESLOTS`.
struct MigrationPair {
    servers: Processes,
    /// The index of the primary that owns the slot now.
    owner: usize,
}

/// The slot that moves.
const SLOT: u16 = 0;

impl MigrationPair {
    async fn new(root: &ValkeyRoot) -> Self {
        let lines = format!("primaryuser {REPLICATION_USER}\nprimaryauth {PASSWORD}\n");
        let shape = ClusterShape { shards: 2, replicas: 0 };
        Self { servers: Processes::cluster(root, shape, &lines).await, owner: 0 }
    }

    /// Gives the replication user all its permissions except `omitted`, and clears the ACL log.
    async fn grant_all_except(&self, omitted: &str) {
        let password = format!(">{PASSWORD}");
        let user = ["ACL", "SETUSER", REPLICATION_USER, "reset", "on", password.as_str()];
        let permissions = user_permissions(REPLICATION_USER).chain(IMPORT_PERMISSIONS);
        let rules = [&user[..], &permissions.filter(|permission| *permission != omitted).collect::<Vec<_>>()]
            .concat();
        for addr in self.servers.addrs() {
            call_node(addr, &rules).await;
            call_node(addr, &["ACL", "LOG", "RESET"]).await;
        }
    }

    /// Runs one slot migration while a client sends transactions, `PFCOUNT` and `PUBLISH`. Returns the
    /// migration's final state.
    async fn migrate(&mut self) -> String {
        let (from, to) = (self.servers.addr(self.owner), self.servers.addr(1 - self.owner));
        let (target, slot) = (call_node(to, &["CLUSTER", "MYID"]).await, SLOT.to_string());
        let target = target.text().unwrap();
        call_node(from, &["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &slot, &slot, "NODE", target]).await;
        let [key, set] = ["key", "set"].map(|name| format!("{{{}}}{name}", tag_for(SLOT)));
        loop {
            let job_state = migration_state(from).await;
            if ["success", "failed", "cancelled"].contains(&job_state.as_str()) {
                self.owner = if job_state == "success" { 1 - self.owner } else { self.owner };
                return job_state;
            }
            // Replies are ignored: these commands only give the migration writes to forward to the target.
            let mut client = Connection::open(&Login::default(), from, REPLY_TIMEOUT).await.unwrap();
            let publish: &[&str] = &["PUBLISH", "news", "x"];
            // `PFCOUNT` writes its result to the key if elements were added since the last count.
            let pfcount_commands: [&[&str]; 2] = [&["PFADD", &set, &unique_value()], &["PFCOUNT", &set]];
            let transaction_commands: [&[&str]; 5] =
                [&["MULTI"], &["INCR", &key], publish, &["EXEC"], publish];
            let _ = client
                .pipeline(&[&pfcount_commands[..], &transaction_commands[..]].concat(), COMMAND_TIMEOUT)
                .await;
        }
    }

    /// Returns the replication user's ACL denials on both servers.
    async fn acl_denials(&self) -> Vec<String> {
        let [first_node, second_node] =
            [0, 1].map(|node| acl_denials(self.servers.addr(node), REPLICATION_USER));
        [first_node.await, second_node.await].concat()
    }
}

/// Returns a different string on each call.
fn unique_value() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed).to_string()
}

/// Returns the state of the newest slot migration.
async fn migration_state(addr: SocketAddr) -> String {
    let jobs = call_node(addr, &["CLUSTER", "GETSLOTMIGRATIONS"]).await;
    let newest = jobs.items().unwrap().first().unwrap().items().unwrap();
    let field = |name: &str| newest.chunks(2).find(|f| f[0].text() == Some(name)).unwrap()[1].text();
    field("state").unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slot_migration_needs_every_permission() {
    let _alone = run_alone().await;
    for root in all_versions().iter().filter(|root| !root.version.starts_with('8')) {
        let mut pair = MigrationPair::new(root).await;
        for omitted in IMPORT_PERMISSIONS {
            pair.grant_all_except(omitted).await;
            let is_expected = |denied: &String| match omitted {
                "~*" => denied.starts_with("key "),
                // The migration recreates a string key on the target with `SET`.
                "+@write" => denied == "command set",
                command => *denied == format!("command {}", command.trim_start_matches('+')),
            };
            wait_until(&format!("Valkey {} to refuse {omitted}", root.version), async || {
                pair.migrate().await;
                pair.acl_denials().await.iter().any(is_expected)
            })
            .await;
        }
        pair.grant_all_except("").await;
        for _ in 0..5 {
            assert_eq!(pair.migrate().await, "success", "Valkey {}", root.version);
        }
        let denied = pair.acl_denials().await;
        assert!(denied.is_empty(), "Valkey {}: {denied:?}", root.version);
    }
}
