//! Helpers for tests that use a single shard with one replica.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use kube::ResourceExt;
use serde_json::{Value, json};
use simulation::pod_server::with_host_paths;
use simulation::sim::run::script::{Script, TargetPod};
use simulation::sim::state::start::Start;
use testkit::valkey::{binaries_by_version, server_dir};
use valkey_cluster_operator::api::{ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_operator::model::Version;
use valkey_cluster_operator::resources::valkey_conf::SOCKET;

use super::user::NAME;
use super::{NAMESPACE, World};

const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

impl World {
    /// Creates the cluster with these additional fields. No operator runs yet.
    pub(crate) async fn one_shard(version: Option<Version>, spec: Value) -> Self {
        let script: Script = "cluster 1x1 workers 3".parse().unwrap();
        let version = version.or(binaries_by_version().into_keys().max()).unwrap();
        let world = Self::without_operator(&Start { version, ..script.start }, Vec::new());
        world.user.patch(json!({ "spec": spec })).await;
        world
    }

    /// Replaces any running operators with a new operator that has no state or connections.
    pub(crate) fn restart_operator(&mut self) {
        self.set_operators(0);
        self.set_operators(1);
    }

    pub(crate) fn status(&self) -> ValkeyClusterStatus {
        self.api.find::<ValkeyCluster>(NAMESPACE, NAME).unwrap().status.unwrap_or_default()
    }

    /// Keeps ticking until the condition holds. Panics on timeout.
    pub(crate) async fn until(&mut self, what: &str, condition: impl AsyncFn(&Self) -> bool) {
        let began = Instant::now();
        while !condition(self).await {
            assert!(
                began.elapsed() < WAIT_TIMEOUT,
                "timed out waiting until {what}\n{}\n{}",
                self.status().message,
                self.plan_log()
            );
            self.tick().await;
        }
    }

    pub(crate) async fn until_reason(&mut self, reason: &str) {
        self.until(reason, async |world| world.status().reason == reason).await;
    }

    /// Returns the UID and the address of a member's Pod.
    pub(crate) async fn member(&mut self, target_pod: TargetPod) -> (String, SocketAddr) {
        let uid = self.find(&target_pod).await.unwrap().uid().unwrap();
        self.machines.running().into_iter().find(|(running, _)| *running == uid).unwrap()
    }

    /// Runs a command on the Unix socket of every node, as a user does with `kubectl exec`.
    pub(crate) fn exec_everywhere(&self, command: &str) {
        for (_, addr) in self.machines.running() {
            let mut socket = UnixStream::connect(with_host_paths(&server_dir(addr), SOCKET)).unwrap();
            write!(socket, "{command}\r\n").unwrap();
            assert_eq!(BufReader::new(socket).lines().next().unwrap().unwrap(), "+OK", "{command}");
        }
    }
}
