//! A group of real Valkey servers of one version, without Kubernetes.

use std::net::SocketAddr;

use sandbox::valkey_releases::ValkeyRoot;
use testkit::valkey::{Config, PORT, Server, Subnet};

use super::formation::form_cluster;
use super::shape::ClusterShape;

/// Returns the base configuration for tests. Replicas use diskless loading, as they do in Pods.
pub(crate) fn node_config() -> Config {
    Config::default().with_lines("repl-diskless-load on-empty-db")
}

/// Running Valkey servers, numbered from 0 in the order in which they were started.
pub(crate) struct Processes {
    /// The unpacked Valkey release that the servers run.
    root: ValkeyRoot,
    config: Config,
    servers: Vec<Server>,
    subnet: Subnet,
}

impl Processes {
    /// Starts `count` servers without joining them into a cluster.
    pub(crate) fn start(root: &ValkeyRoot, count: usize, config: Config) -> Self {
        let mut this = Self { root: root.clone(), config, servers: Vec::new(), subnet: Subnet::claim(PORT) };
        for _ in 0..count {
            this.add();
        }
        this
    }

    /// Starts and forms a cluster with the given topology, adding `config_lines` to `valkey.conf`.
    pub(crate) async fn cluster(root: &ValkeyRoot, shape: ClusterShape, config_lines: &str) -> Self {
        let this = Self::start(root, shape.nodes(), node_config().with_lines(config_lines));
        form_cluster(&this.addrs(), shape).await.unwrap();
        this
    }

    /// Starts one more server, and returns its number.
    pub(crate) fn add(&mut self) -> usize {
        let addr = SocketAddr::new(self.subnet.next_ip(), PORT);
        self.servers.push(self.start_at(addr));
        self.servers.len() - 1
    }

    /// Returns a server, for fault injection.
    pub(crate) fn server(&mut self, number: usize) -> &mut Server {
        &mut self.servers[number]
    }

    /// Returns the client address of a server.
    pub(crate) fn addr(&self, number: usize) -> SocketAddr {
        self.servers[number].addr()
    }

    /// Returns the client addresses of all servers, running or not.
    pub(crate) fn addrs(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(Server::addr).collect()
    }

    /// Replaces a server with an empty server that has a new node ID, simulating a reused Pod IP.
    pub(crate) fn restart_empty(&mut self, number: usize) {
        let addr = self.addr(number);
        drop(self.servers.remove(number));
        self.servers.insert(number, self.start_at(addr));
    }

    fn start_at(&self, addr: SocketAddr) -> Server {
        Server::start(self.root.command("valkey-server").unwrap(), addr, &self.config)
    }
}
