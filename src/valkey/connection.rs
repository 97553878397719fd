//! The connection and connector traits. They hide the client library from the rest of the operator and
//! let tests substitute mocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::timeout;

use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;
use super::tls::Tls;
use crate::model::tls_mode::SEPARATE_TLS_PORT;

/// An open connection to one node. Every call is bounded by its [`CommandTimeouts`]. Dropping it closes
/// the socket.
///
/// Use it only for administrative and key migration commands. Other key commands can get a
/// `CLUSTERDOWN` reply, which makes the client library close the connection.
pub trait Connection: Send + Sync {
    /// Sends one command and waits for its reply.
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>>;

    /// Pipelines the commands and returns their replies in order. If the connection fails or times out,
    /// every command gets that error.
    fn call_many<'a>(
        &'a self,
        commands: &'a [Vec<&'a str>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
        Box::pin(async move {
            let bytes: Vec<Vec<&[u8]>> = commands.iter().map(|argv| byte_args(argv)).collect();
            self.call_many_bytes(&bytes).await
        })
    }

    /// Like [`Self::call_many`], but for binary arguments such as key names.
    fn call_many_bytes<'a>(
        &'a self,
        commands: &'a [Vec<&'a [u8]>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>>;

    /// Resolves when the connection closes, which happens within milliseconds of the server exiting.
    fn closed(&self) -> BoxFuture<'_, ()>;
}

/// Returns a command in the form that [`Connection::call_many_bytes`] takes.
pub fn byte_args<'a>(command: &[&'a str]) -> Vec<&'a [u8]> {
    command.iter().map(|arg| arg.as_bytes()).collect()
}

/// Opens connections.
pub trait Connector: Send + Sync {
    /// Connects and authenticates. Each attempt takes at most twice `access.limits.connect` plus 250
    /// ms. Falling back to another port or password costs another attempt.
    fn connect<'a>(
        &'a self,
        addr: SocketAddr,
        access: &'a ConnectOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Connection>, ValkeyError>>;

    /// Connects, sends one command that does not block, and releases the connection.
    fn call_once<'a>(
        &'a self,
        addr: SocketAddr,
        access: &'a ConnectOptions,
        argv: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
        Box::pin(async move { self.connect(addr, access).await?.call(argv).await })
    }
}

/// A connection's credentials, TLS settings and timeouts.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ConnectOptions {
    /// The ACL user; `None` is `default`.
    pub username: Option<String>,
    /// The user's password.
    pub password: Option<String>,
    /// The TLS configuration, or `None` for plaintext.
    pub tls: Option<Tls>,
    /// Members that need a different transport while the cluster is switching to or from TLS.
    pub exceptions: TransportExceptions,
    /// The previous password, for nodes that do not have the new one yet.
    pub former: Option<String>,
    /// The timeouts.
    pub limits: CommandTimeouts,
    /// How long the kernel retransmits unacknowledged data before closing the connection
    /// (`TCP_USER_TIMEOUT`). `None` uses the kernel default of about 15 minutes. Only the health monitors'
    /// connections apply it.
    pub ack_timeout: Option<Duration>,
    /// Whether connections send [`NO_EVICT`]. Nodes from an earlier release must first grant the permission.
    pub no_evict: bool,
}

/// Exempts a connection from `maxmemory-clients`. Otherwise a connection storm could close it, which would look like
/// a crash, or disarm a fence. A node that is running a script rejects the command, which is harmless.
pub(super) const NO_EVICT: [&str; 3] = ["CLIENT", "NO-EVICT", "ON"];

/// Per-address overrides of the cluster's transport.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TransportExceptions {
    /// Members that were created without certificates and can only use plain text.
    pub plain_text: BTreeSet<IpAddr>,
    /// Members that may listen for TLS on an additional port, and whether to try that port first.
    pub separate_port_first: BTreeMap<IpAddr, bool>,
}

impl ConnectOptions {
    /// Returns the name of the ACL user.
    pub fn user(&self) -> &str {
        self.username.as_deref().unwrap_or("default")
    }

    /// Applies `exceptions` to one node. Returns its options, and its addresses in the order to try them.
    pub fn for_address(&self, addr: SocketAddr) -> (Self, Vec<SocketAddr>) {
        let separate_tls_addr = SocketAddr::new(addr.ip(), SEPARATE_TLS_PORT);
        let candidates = match self.exceptions.separate_port_first.get(&addr.ip()) {
            Some(true) => vec![separate_tls_addr, addr],
            Some(false) => vec![addr, separate_tls_addr],
            None => vec![addr],
        };
        let tls = self.tls.clone().filter(|_| !self.exceptions.plain_text.contains(&addr.ip()));
        let candidates = if tls.is_some() { candidates } else { vec![addr] };
        (Self { tls, exceptions: TransportExceptions::default(), ..self.clone() }, candidates)
    }
}

impl fmt::Debug for ConnectOptions {
    /// Omits the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("username", &self.username)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

/// Timeouts for talking to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommandTimeouts {
    /// Applies separately to connecting and to authenticating.
    pub connect: Duration,
    /// Applies to ordinary commands.
    pub reply: Duration,
    /// Applies to potentially slow commands (see [`CommandTimeouts::of`]).
    pub long_reply: Duration,
}

impl Default for CommandTimeouts {
    /// A healthy node replies within 1 ms, and 2 s is enough even on a busy worker.
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            reply: Duration::from_secs(2),
            long_reply: Duration::from_secs(5),
        }
    }
}

/// `CLUSTER` subcommands that make a node rewrite `nodes.conf`.
const TOPOLOGY_COMMANDS: [&str; 12] = [
    "ADDSLOTS",
    "ADDSLOTSRANGE",
    "BUMPEPOCH",
    "DELSLOTS",
    "DELSLOTSRANGE",
    "FAILOVER",
    "FORGET",
    "MEET",
    "REPLICATE",
    "RESET",
    "SET-CONFIG-EPOCH",
    "SETSLOT",
];

impl CommandTimeouts {
    /// Short timeouts for querying many nodes, so that an unresponsive node does not hold up the pass.
    pub fn brief() -> Self {
        Self { connect: Duration::from_millis(500), reply: Duration::from_secs(1), ..Self::default() }
    }

    /// Returns the timeout for a command. Topology changes can be slow, because the node syncs
    /// `nodes.conf` to disk before replying (`clusterBeforeSleep` in Valkey). In addition,
    /// `CLUSTER RESET` and `CLUSTER REPLICATE` may flush the dataset, `CLUSTER SETSLOT` waits up to 2 s
    /// for replicas, and `CONFIG SET maxmemory` may evict keys.
    pub fn of(&self, argv: &[&str]) -> Duration {
        let arg = |i: usize| argv.get(i).copied().unwrap_or_default().to_ascii_uppercase();
        match (arg(0).as_str(), arg(1).as_str()) {
            ("CLUSTER", subcommand) if TOPOLOGY_COMMANDS.contains(&subcommand) => self.long_reply,
            ("CONFIG", "SET" | "REWRITE") | ("WAIT" | "MIGRATE", _) => self.long_reply,
            _ => self.reply,
        }
    }

    /// Returns the longest timeout among these commands.
    pub(super) fn for_pipeline(&self, commands: &[Vec<&[u8]>]) -> Duration {
        let timeouts = commands.iter().map(|argv| {
            let name: Vec<&str> =
                argv.iter().take(2).map(|arg| str::from_utf8(arg).unwrap_or_default()).collect();
            self.of(&name)
        });
        timeouts.max().unwrap_or(self.reply)
    }
}

/// Fails with [`ValkeyError::Timeout`] if `work` takes longer than `limit`.
pub(super) async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ValkeyError>>,
) -> Result<T, ValkeyError> {
    timeout(limit, work).await.unwrap_or(Err(ValkeyError::Timeout))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_commands_get_longer_timeout() {
        let limits = CommandTimeouts::default();
        assert_eq!(limits.of(&["cluster", "reset", "hard"]), limits.long_reply);
        assert_eq!(limits.of(&["CLUSTER", "NODES"]), limits.reply);
        assert_eq!(limits.of(&[]), limits.reply);
    }

    #[test]
    fn plaintext_uses_single_address() {
        let addr: SocketAddr = "10.0.0.1:6379".parse().unwrap();
        let exceptions = TransportExceptions {
            plain_text: BTreeSet::new(),
            separate_port_first: BTreeMap::from([(addr.ip(), true)]),
        };
        let access = ConnectOptions { exceptions, ..ConnectOptions::default() };
        assert_eq!(access.for_address(addr), (ConnectOptions::default(), vec![addr]));
    }

    #[test]
    fn debug_output_omits_password() {
        let access = ConnectOptions {
            username: Some("u".into()),
            password: Some("secret".into()),
            ..ConnectOptions::default()
        };
        assert!(!format!("{access:?}").contains("secret"));
    }
}
