//! Plain text or TLS: what each Pod supports, which mode its node uses, and how to switch.
//!
//! A Pod supports TLS if it was created with certificates mounted. To enable TLS on a cluster, the
//! operator first replaces all Pods with TLS-capable Pods that still use plaintext. It then switches
//! all running nodes at once.
//!
//! A TLS-capable node in plaintext mode also listens for TLS on a separate port. The operator always
//! uses TLS to connect to TLS-capable Pods.

use std::fmt;

use super::node::NodeReport;

/// Port for clients, in plain text or with TLS.
pub const CLIENT_PORT: u16 = 6379;
/// Separate TLS port of a node whose clients use plain text.
pub const SEPARATE_TLS_PORT: u16 = 6380;

const PORT: &str = "port";
const TLS_PORT: &str = "tls-port";
const TLS_CLUSTER: &str = "tls-cluster";
const TLS_REPLICATION: &str = "tls-replication";
/// Announced ports. Before Valkey 9.0, a node whose listening port has changed keeps announcing the old one until
/// one of these two settings changes (measured on 8.0.1 and 8.1.1).
const ANNOUNCED_PORT: &str = "cluster-announce-port";
const ANNOUNCED_TLS_PORT: &str = "cluster-announce-tls-port";

/// Settings that show which mode a node uses.
pub const SETTINGS: [&str; 4] = [PORT, TLS_PORT, TLS_CLUSTER, TLS_REPLICATION];

/// Encryption of connections from clients, replicas and the cluster bus.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TlsMode {
    /// Plain text, with TLS on a separate port.
    Plain,
    /// Only TLS.
    Tls,
}

impl fmt::Display for TlsMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain => "plain text",
            Self::Tls => "TLS",
        })
    }
}

impl TlsMode {
    /// Returns this mode's settings, to be applied atomically in one `CONFIG SET`. The order matters,
    /// because a node must close a port before it can reopen it in the other mode.
    pub fn settings(self) -> [(&'static str, String); 6] {
        let text = |value: &str| value.to_owned();
        let (client, separate, yes, no) =
            (CLIENT_PORT.to_string(), SEPARATE_TLS_PORT.to_string(), text("yes"), text("no"));
        match self {
            Self::Plain => [
                (TLS_CLUSTER, no.clone()),
                (TLS_REPLICATION, no),
                (TLS_PORT, separate),
                (PORT, client.clone()),
                (ANNOUNCED_PORT, client),
                (ANNOUNCED_TLS_PORT, text("0")),
            ],
            Self::Tls => [
                (TLS_CLUSTER, yes.clone()),
                (TLS_REPLICATION, yes),
                (PORT, text("0")),
                (TLS_PORT, client.clone()),
                (ANNOUNCED_PORT, text("0")),
                (ANNOUNCED_TLS_PORT, client),
            ],
        }
    }

    /// Returns the node's current mode, or `None` during a switch or if the settings were not read.
    pub fn of(node: &NodeReport) -> Option<Self> {
        [Self::Plain, Self::Tls].into_iter().find(|mode| {
            let is_set = |(key, value): &(&str, String)| node.config.get(*key) == Some(value);
            mode.settings().iter().filter(|(key, _)| SETTINGS.contains(key)).all(is_set)
        })
    }
}
