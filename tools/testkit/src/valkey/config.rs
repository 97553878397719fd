//! The configuration of a cluster node that does not run as a Pod.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use valkey_cluster_core::resources::Credentials;
use valkey_cluster_core::resources::valkey_conf::{PRIMARY_FILE, USERS_FILE};

/// The name of the configuration file in a server's directory.
pub(super) const CONFIG_FILE: &str = "valkey.conf";

/// The default configuration. As in a Pod, persistence is off.
const DEFAULTS: &str = "\
protected-mode no
cluster-enabled yes
cluster-config-file nodes.conf
cluster-node-timeout 2000
cluster-require-full-coverage no
cluster-allow-replica-migration no
save \"\"
repl-diskless-sync-delay 0
";

/// A test's additions to the default node configuration.
#[derive(Clone, Debug, Default)]
pub struct Config {
    lines: Vec<String>,
    files: BTreeMap<String, Vec<u8>>,
    pub(super) arguments: Vec<String>,
}

impl Config {
    /// Returns a configuration with the system users that the operator gives to its Pods.
    pub fn system_users(credentials: &Credentials) -> Self {
        let files = credentials.secret_data(true).into_iter().map(|(name, bytes)| (name, bytes.0)).collect();
        let lines = vec![format!("aclfile {USERS_FILE}"), format!("include {PRIMARY_FILE}")];
        Self { lines, files, arguments: Vec::new() }
    }

    /// Appends lines to `valkey.conf`, overriding the defaults.
    #[must_use]
    pub fn with_lines(mut self, lines: &str) -> Self {
        self.lines.push(lines.to_owned());
        self
    }

    /// Sets the contents of the ACL file.
    #[must_use]
    pub fn with_acl(mut self, acl: &str) -> Self {
        self.files.insert(USERS_FILE.to_owned(), acl.into());
        self.with_lines(&format!("aclfile {USERS_FILE}"))
    }

    /// Adds settings as `--name value`, which override `valkey.conf`.
    #[must_use]
    pub fn with_arguments(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(|&argument| argument.to_owned()));
        self
    }

    /// Returns the configuration files for the node at this address, keyed by file name.
    pub(super) fn files_for(&self, addr: SocketAddr) -> BTreeMap<String, Vec<u8>> {
        let (ip, port, lines) = (addr.ip(), addr.port(), self.lines.join("\n"));
        let text = format!("port {port}\ncluster-announce-ip {ip}\n{DEFAULTS}{lines}\n");
        let mut files = self.files.clone();
        files.insert(CONFIG_FILE.to_owned(), text.into_bytes());
        files
    }
}
