//! Forms clusters without an operator. Backups, restores and the journal get the same ACL permissions as in a Pod.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;

use testkit::valkey::{Config, PORT, Server, Subnet, binaries_by_version, server_binaries, start_formation};
use valkey_cluster_core::model::transfer::journal::{CONFIRMATION_POLICY, ConfirmationPolicy};
use valkey_cluster_core::model::transfer::{self, Origin, Provenance, RestoreGuards, Task, Trigger, Work};
use valkey_cluster_core::model::{ClusterKey, Slots};
use valkey_cluster_core::protocol::parse_cluster_nodes;
use valkey_cluster_core::resources::system_users::{
    BACKUP_USER, JOURNAL_USER, RESTORE_USER, transfer_permissions,
};
use valkey_cluster_transfer::{Access, Connection, Login, Value};

use super::wait_until;

const PASSWORD: &str = "password";
/// Settings for every server. The long node timeout prevents spontaneous failovers on a busy machine.
/// `cluster-allow-replica-migration` makes a primary become a replica of the node that takes its last slot,
/// even before it has learned that they share a shard (seen on Valkey 9.1.2).
const SETTINGS: &str =
    "cluster-node-timeout 60000\nhz 100\nrepl-backlog-size 64mb\ncluster-allow-replica-migration yes";

/// Returns the Valkey binary for a version prefix such as "8.1".
pub(crate) fn valkey(line: &str) -> String {
    let mut binaries = binaries_by_version().into_iter();
    binaries
        .find(|(version, _)| version.to_string().starts_with(line))
        .expect("VALKEY_SERVERS should include this version")
        .1
}

/// Returns the Redis binary for a major version.
pub(crate) fn redis(major: u8) -> String {
    std::env::var(format!("REDIS_{major}")).expect("REDIS_7 and REDIS_8 must each name a redis-server")
}

pub(crate) fn connect(address: SocketAddr) -> Connection {
    Connection::open(&address.to_string(), &Access::default()).unwrap()
}

/// Sends a command with space-separated arguments.
#[track_caller]
pub(crate) fn call(server: &Server, command: &str) -> Value {
    connect(server.addr()).call(&command.split(' ').collect::<Vec<_>>()).unwrap()
}

/// Runs `SAVE` and returns the RDB file.
pub(crate) fn save_rdb(server: &Server) -> Vec<u8> {
    call(server, "SAVE");
    std::fs::read(server.dir().join("dump.rdb")).unwrap()
}

/// Returns a numeric `INFO` field.
pub(crate) fn count(server: &Server, name: &str) -> u64 {
    connect(server.addr()).info(&["default"]).unwrap().count(name)
}

/// Waits for several started clusters to be ready. Starting them together saves time, because a new
/// primary rejects keys for 2 s.
pub(crate) fn when_ready<const N: usize>(started: [Cluster; N]) -> [Cluster; N] {
    started.iter().for_each(Cluster::wait_until_ready);
    started
}

/// A cluster, or one standalone server.
pub(crate) struct Cluster {
    pub(crate) primaries: Vec<Server>,
    /// Either empty, or one replica per primary.
    pub(crate) replicas: Vec<Server>,
    is_standalone: bool,
    program: String,
    config: Config,
    subnet: Subnet,
}

impl Cluster {
    /// Starts a cluster with 0 or 1 replica per shard, adding `lines` to each `valkey.conf`. Use [`when_ready`] to wait
    /// until it is ready.
    pub(crate) fn start(program: &str, (shards, replicas): (u16, u16), lines: &str) -> Self {
        let this = Self::start_servers(program, (shards, replicas), lines, false);
        let slots = (0..shards).map(|shard| Slots::share(shard, shards).ranges()[0]);
        let ranges: Vec<_> = slots.map(|range| (range.first, range.last)).collect();
        start_formation(&this.servers().map(Server::addr).collect::<Vec<_>>(), &ranges);
        this
    }

    /// Starts a standalone server with 0 or 1 replica.
    pub(crate) fn standalone(program: &str, replicas: u16) -> Self {
        let this = Self::start_servers(program, (1, replicas), "cluster-enabled no", true);
        for replica in &this.replicas {
            call(replica, &format!("REPLICAOF {} {PORT}", this.primaries[0].ip));
        }
        this
    }

    fn start_servers(
        program: &str,
        (shards, replicas): (u16, u16),
        lines: &str,
        is_standalone: bool,
    ) -> Self {
        let mut config = Config::default().with_lines(SETTINGS).with_lines(lines);
        if server_binaries().iter().any(|valkey| valkey == program) {
            // The journal confirms nothing without a policy. This one waits for no replica.
            let policy = ConfirmationPolicy::default().to_setting();
            config = config.with_lines(&format!("{CONFIRMATION_POLICY} '{policy}'"));
        }
        let has_modules = lines.contains("loadmodule");
        if has_modules {
            // The test module does not support loading a snapshot while the old dataset is still in
            // memory.
            config = config.with_lines("repl-diskless-load on-empty-db");
        }
        for user in [BACKUP_USER, RESTORE_USER, JOURNAL_USER] {
            let permissions = transfer_permissions(user, has_modules).join(" ");
            config = config.with_lines(&format!("user {user} on >{PASSWORD} {permissions}"));
        }
        if replicas > 0 && !is_standalone {
            config = config.with_lines("cluster-ping-interval 200");
        } else if shards > 3 {
            // Otherwise some nodes wait half the node timeout to learn each other's slots.
            config = config.with_lines("cluster-ping-interval 1000");
        }
        let mut subnet = Subnet::claim(PORT);
        let mut start = |_| Server::start(Command::new(program), (subnet.next_ip(), PORT).into(), &config);
        let primaries = (0..shards).map(&mut start).collect();
        let replicas = (0..shards * replicas).map(&mut start).collect();
        Self { primaries, replicas, is_standalone, program: program.to_owned(), config, subnet }
    }

    /// Adds a primary without slots, and waits until all nodes know it.
    pub(crate) fn add_primary(&mut self) {
        let new =
            Server::start(Command::new(&self.program), (self.subnet.next_ip(), PORT).into(), &self.config);
        let id = call(&new, "CLUSTER MYID").text();
        for server in self.servers().filter(|server| !server.has_ended()) {
            call(&new, &format!("CLUSTER MEET {} {PORT}", server.ip));
            wait_until("the new node is known", || call(server, "CLUSTER NODES").text().contains(&id));
        }
        wait_until("the new node is ready", || {
            call(&new, "CLUSTER INFO").text().contains("cluster_state:ok")
        });
        self.primaries.push(new);
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = &Server> {
        self.primaries.iter().chain(&self.replicas)
    }

    pub(crate) fn wait_until_ready(&self) {
        for server in self.servers().filter(|_| !self.is_standalone) {
            wait_until("the cluster is formed", || {
                let (info, nodes) =
                    (call(server, "CLUSTER INFO").text(), call(server, "CLUSTER NODES").text());
                // Gossip flags a node as a replica before naming its primary, and a backup only uses the latter.
                let lines = parse_cluster_nodes(&nodes).unwrap();
                info.contains("cluster_state:ok")
                    && info.contains("cluster_slots_ok:16384")
                    && lines.iter().filter(|line| line.primary.is_some()).count() == self.replicas.len()
            });
        }
        for (primary, replica) in self.primaries.iter().zip(&self.replicas) {
            let written = count(primary, "master_repl_offset");
            wait_until("the replica is online and has caught up", || {
                call(primary, "INFO replication").text().contains("state=online")
                    && matches!(call(primary, "WAIT 1 100"), Value::Number(1..))
                    && count(replica, "master_repl_offset") >= written
            });
        }
        self.wait_for_forks();
    }

    /// Waits until no node has a fork running, which would delay a backup by a second.
    pub(crate) fn wait_for_forks(&self) {
        for server in self.servers().filter(|server| !server.has_ended()) {
            wait_until("the fork has exited", || count(server, "rdb_bgsave_in_progress") == 0);
        }
    }

    /// Forces a failover in a shard, and waits until the old primary has become a replica.
    pub(crate) fn fail_over(&mut self, shard: usize) {
        call(&self.replicas[shard], "CLUSTER FAILOVER TAKEOVER");
        std::mem::swap(&mut self.primaries[shard], &mut self.replicas[shard]);
        wait_until("the old primary is a replica", || {
            call(&self.replicas[shard], "ROLE").items()[0].text() == "slave"
        });
    }

    /// Like [`Self::fail_over`], but as a planned failover, which loses no writes.
    pub(crate) fn hand_over(&mut self, shard: usize) {
        call(&self.replicas[shard], "CLUSTER FAILOVER");
        std::mem::swap(&mut self.primaries[shard], &mut self.replicas[shard]);
        wait_until("the old primary is replicating", || {
            call(&self.replicas[shard], "INFO replication").text().contains("master_link_status:up")
        });
    }

    /// Returns a task for all slots. The functions under test ignore its `work` field.
    pub(crate) fn task(&self) -> Task {
        let uid = "0123abcd-0000".to_owned();
        Task {
            cluster: ClusterKey { namespace: "shop".to_owned(), name: "cache".to_owned(), uid },
            seeds: self.servers().map(Server::addr).collect(),
            tls: false,
            memory: None,
            slots: Slots::all(),
            loans: BTreeMap::new(),
            reshard_to: None,
            origin: Origin::default(),
            module_limits: BTreeMap::new(),
            libraries: BTreeMap::new(),
            journal: None,
            following: None,
            provenance: Provenance::default(),
            guards: RestoreGuards::default(),
            work: Work::Import(transfer::Server::default()),
            order: Trigger::default(),
        }
    }

    pub(crate) fn access(user: &str) -> Access {
        Access { login: Some(Login { user: user.to_owned(), password: PASSWORD.to_owned() }), tls: None }
    }

    /// Sends a command to every primary.
    pub(crate) fn call_all(&self, command: &str) -> Vec<Value> {
        self.primaries.iter().map(|primary| call(primary, command)).collect()
    }

    pub(crate) fn client(&self) -> Client {
        Client(self.primaries.iter().map(|primary| connect(primary.addr())).collect())
    }
}

/// The connections to all primaries.
pub(crate) struct Client(pub(crate) Vec<Connection>);

impl Client {
    /// Tries a command on each primary until one does not reply `MOVED`.
    pub(crate) fn call(&mut self, args: &[impl AsRef<[u8]>]) -> Value {
        let mut replies = self.0.iter_mut().map(|primary| primary.call(args));
        let reply = replies.find(|reply| !reply.as_ref().is_err_and(|e| e.to_string().contains(": MOVED ")));
        reply.unwrap().unwrap_or_else(|error| panic!("{}: {error}", args[0].as_ref().escape_ascii()))
    }

    /// Sends semicolon-separated commands, and returns the last reply.
    pub(crate) fn run(&mut self, commands: &str) -> Value {
        let mut reply = Value::Nil;
        for command in commands.split(';') {
            reply = self.call(&command.split_whitespace().collect::<Vec<_>>());
        }
        reply
    }

    pub(crate) fn call_all(&mut self, args: &[&str]) {
        for primary in &mut self.0 {
            primary.call(args).unwrap();
        }
    }
}
