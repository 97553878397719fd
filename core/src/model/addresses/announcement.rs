//! What a node announces to clients: its address, host name, port and zone, and whether it refers
//! them to host names or to addresses.
//!
//! All of these settings change on the running node (Valkey 8.0 to 9.1:
//! `tests/golden/config-set.txt`). A node that refers clients to host names answers `?` for another
//! node whose name it does not know (`clusterNodePreferredEndpoint`). Names arrive by pings: within
//! 0.9 s after they are set, and within 1.6 s at a new node (measured on 8.0.1, 8.1.1 and 9.1.2
//! with a node timeout of 2 s).

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::endpoint::Endpoint;
use crate::model::node::NodeReport;
use crate::model::tls_mode::CLIENT_PORT;

/// Setting with the host name of a node.
pub const HOST_NAME: &str = "cluster-announce-hostname";
/// Setting that defines whether a node refers clients to host names or to addresses.
pub const ENDPOINT_TYPE: &str = "cluster-preferred-endpoint-type";
/// Setting with the zone of a node. Clients can read from the nearest replica. Shown by `INFO`
/// (8.0), `HELLO` (8.1) and `CLUSTER SLOTS` (9.1).
pub const ZONE: &str = "availability-zone";
/// Setting with the port that clients in plain text are told (Valkey 9.0 and later); 0 is the real
/// one. Other nodes keep using the real one.
pub const PLAIN_PORT: &str = "cluster-announce-client-port";
/// The same for clients with TLS.
pub const TLS_PORT: &str = "cluster-announce-client-tls-port";
/// Setting with the address that clients on IPv4 are told; empty for that of the Pod. Other nodes
/// keep using that of the Pod.
pub const CLIENT_IPV4: &str = "cluster-announce-client-ipv4";
/// The same for clients on IPv6.
pub const CLIENT_IPV6: &str = "cluster-announce-client-ipv6";
/// Settings that show what a node announces.
pub const SETTINGS: [&str; 7] =
    [HOST_NAME, ENDPOINT_TYPE, ZONE, PLAIN_PORT, TLS_PORT, CLIENT_IPV4, CLIENT_IPV6];

/// Value of [`ENDPOINT_TYPE`]: the node refers clients to host names.
pub const BY_NAME: &str = "hostname";
/// Value of [`ENDPOINT_TYPE`]: the node refers clients to addresses.
pub const BY_ADDRESS: &str = "ip";

/// Returns the settings that announce this address, or that of the Pod.
pub fn address_settings(ip: Option<IpAddr>) -> [(&'static str, String); 2] {
    let text = |ip: Option<IpAddr>| ip.map(|ip| ip.to_string()).unwrap_or_default();
    [(CLIENT_IPV4, text(ip.filter(IpAddr::is_ipv4))), (CLIENT_IPV6, text(ip.filter(IpAddr::is_ipv6)))]
}

/// Returns the address that these settings announce instead of that of the Pod.
pub fn address_in(settings: &BTreeMap<String, String>) -> Option<IpAddr> {
    [CLIENT_IPV4, CLIENT_IPV6].into_iter().find_map(|key| settings.get(key)?.parse().ok())
}

impl Endpoint {
    /// Returns the settings that announce it. Set in one command, they reach other nodes together
    /// (measured on Valkey 9.1.2).
    pub fn settings(self) -> [(&'static str, String); 3] {
        let port = if self.port == CLIENT_PORT { 0 } else { self.port };
        [(HOST_NAME, self.host), (PLAIN_PORT, port.to_string()), (TLS_PORT, port.to_string())]
    }
}

impl NodeReport {
    /// Returns the address that the node announces instead of that of its Pod.
    pub fn announced_ip(&self) -> Option<IpAddr> {
        address_in(&self.config)
    }

    /// Returns the host name and the port that the node announces; `None` if it has no name.
    pub fn endpoint(&self) -> Option<Endpoint> {
        let host = self.config.get(HOST_NAME).filter(|name| !name.is_empty())?.clone();
        let port = self.config.get(PLAIN_PORT).and_then(|port| port.parse().ok()).filter(|port| *port != 0);
        Some(Endpoint { host, port: port.unwrap_or(CLIENT_PORT) })
    }

    /// Whether the node refers clients to host names.
    pub fn refers_to_names(&self) -> bool {
        self.config.get(ENDPOINT_TYPE).is_some_and(|kind| kind == BY_NAME)
    }
}
