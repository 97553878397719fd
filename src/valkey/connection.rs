//! Traits for an open connection to a node and for opening one. The rest of the operator uses them
//! instead of the client library, and tests replace them.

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

/// An open connection to one node. No reply takes longer than its [`CommandTimeouts`]. Dropping it
/// closes the socket.
///
/// It is for administrative commands only, and of those with keys only for the ones that move them:
/// the client library closes the connection when a node replies `CLUSTERDOWN`, which only commands
/// with keys receive.
pub trait Connection: Send + Sync {
    /// Sends one command and waits for its reply.
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>>;

    /// Sends commands in one burst, and returns one reply per command in the same order. If the
    /// connection fails or the time is over, every command has that error.
    fn call_many<'a>(
        &'a self,
        commands: &'a [Vec<&'a str>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
        Box::pin(async move {
            let bytes: Vec<Vec<&[u8]>> = commands.iter().map(|argv| words(argv)).collect();
            self.call_many_bytes(&bytes).await
        })
    }

    /// Does the same for arguments that may be any bytes, such as names of keys.
    fn call_many_bytes<'a>(
        &'a self,
        commands: &'a [Vec<&'a [u8]>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>>;

    /// Completes when the connection is closed, within milliseconds after the end of the other
    /// process.
    fn closed(&self) -> BoxFuture<'_, ()>;
}

/// Returns a command in the form that [`Connection::call_many_bytes`] takes.
pub fn words<'a>(command: &[&'a str]) -> Vec<&'a [u8]> {
    command.iter().map(|word| word.as_bytes()).collect()
}

/// Opens connections.
pub trait Connector: Send + Sync {
    /// Connects and authenticates. One attempt takes at most twice `access.limits.connect` plus 250
    /// ms; a second port or password takes a second attempt.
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

/// The credentials, the encryption and the time limits of a connection.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ConnectOptions {
    /// The ACL user; `None` is `default`.
    pub username: Option<String>,
    /// Its password.
    pub password: Option<String>,
    /// The encryption; `None` is plain text.
    pub tls: Option<Tls>,
    /// Members that need another transport, while a cluster switches to or from TLS.
    pub exceptions: TransportExceptions,
    /// The previous password, for nodes that do not have the new one yet.
    pub former: Option<String>,
    /// The time limits.
    pub limits: CommandTimeouts,
    /// How long the kernel retransmits what the other host does not acknowledge, before it closes
    /// the connection (`TCP_USER_TIMEOUT`). `None` is the kernel's default of about 15 minutes. Only
    /// monitors apply it.
    pub ack_timeout: Option<Duration>,
}

/// Addresses that need another transport than all others.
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

    /// Returns the options for this address, and the addresses to try, in this order.
    pub fn towards(&self, addr: SocketAddr) -> (Self, Vec<SocketAddr>) {
        let aside = SocketAddr::new(addr.ip(), SEPARATE_TLS_PORT);
        let at = match self.exceptions.separate_port_first.get(&addr.ip()) {
            Some(true) => vec![aside, addr],
            Some(false) => vec![addr, aside],
            None => vec![addr],
        };
        let tls = self.tls.clone().filter(|_| !self.exceptions.plain_text.contains(&addr.ip()));
        let at = if tls.is_some() { at } else { vec![addr] };
        (Self { tls, exceptions: TransportExceptions::default(), ..self.clone() }, at)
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

/// Time limits for a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommandTimeouts {
    /// For opening the connection, and again for the authentication.
    pub connect: Duration,
    /// For a reply.
    pub reply: Duration,
    /// For the reply to a command that may take long (see [`CommandTimeouts::of`]).
    pub long_reply: Duration,
}

impl Default for CommandTimeouts {
    /// A healthy node replies within 1 ms; 2 s are enough for a busy worker.
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            reply: Duration::from_secs(2),
            long_reply: Duration::from_secs(5),
        }
    }
}

/// Subcommands of `CLUSTER` that change what a node writes to `nodes.conf`.
const CHANGES: [&str; 12] = [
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
    /// Limits for reading many nodes in one pass, where one without a reply must not delay the
    /// others.
    pub fn brief() -> Self {
        Self { connect: Duration::from_millis(500), reply: Duration::from_secs(1), ..Self::default() }
    }

    /// Returns the time limit of this command. A node replies to a change of the cluster's topology
    /// after it has synced `nodes.conf` to its disk, which may be busy (`clusterBeforeSleep` in
    /// Valkey). `CLUSTER RESET` and `CLUSTER REPLICATE` may flush a dataset, `CLUSTER SETSLOT`
    /// waits for replicas for up to 2 s, `CONFIG SET maxmemory` may evict keys.
    pub fn of(&self, argv: &[&str]) -> Duration {
        let word = |i: usize| argv.get(i).copied().unwrap_or_default().to_ascii_uppercase();
        match (word(0).as_str(), word(1).as_str()) {
            ("CLUSTER", change) if CHANGES.contains(&change) => self.long_reply,
            ("CONFIG", "SET" | "REWRITE") | ("WAIT" | "MIGRATE", _) => self.long_reply,
            _ => self.reply,
        }
    }

    /// Returns the longest time limit of these commands.
    pub(super) fn of_burst(&self, commands: &[Vec<&[u8]>]) -> Duration {
        let limits = commands.iter().map(|argv| {
            let name: Vec<&str> =
                argv.iter().take(2).map(|word| str::from_utf8(word).unwrap_or_default()).collect();
            self.of(&name)
        });
        limits.max().unwrap_or(self.reply)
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
    fn commands_that_work_long_get_longer() {
        let limits = CommandTimeouts::default();
        assert_eq!(limits.of(&["cluster", "reset", "hard"]), limits.long_reply);
        assert_eq!(limits.of(&["CLUSTER", "NODES"]), limits.reply);
        assert_eq!(limits.of(&[]), limits.reply);
    }

    #[test]
    fn without_tls_there_is_only_one_address_to_try() {
        let addr: SocketAddr = "10.0.0.1:6379".parse().unwrap();
        let exceptions = TransportExceptions {
            plain_text: BTreeSet::new(),
            separate_port_first: BTreeMap::from([(addr.ip(), true)]),
        };
        let access = ConnectOptions { exceptions, ..ConnectOptions::default() };
        assert_eq!(access.towards(addr), (ConnectOptions::default(), vec![addr]));
    }

    #[test]
    fn a_password_is_never_printed() {
        let access = ConnectOptions {
            username: Some("u".into()),
            password: Some("secret".into()),
            ..ConnectOptions::default()
        };
        assert!(!format!("{access:?}").contains("secret"));
    }
}
