//! Communicates with Valkey nodes, and decides nothing.
//!
//! [`Connection`] is one open connection, [`Connector`] opens it, and [`fred`] implements both over
//! TCP. [`commands`] has one typed function per command, and [`protocol`] parses the replies.
//! [`HealthMonitors`] keep a connection to every node open, so that the end of a process is
//! detected within milliseconds.

pub mod commands;
pub mod connection;
pub mod fence;
pub mod fork_guard;
pub mod fred;
pub mod functions;
pub mod held_burst;
pub mod load;
mod login;
pub mod monitor;
pub mod pause;
pub mod pool;
pub mod release;
pub mod reserve;
pub mod session;
pub(crate) mod socket;
pub mod tls;

pub use self::fred::FredConnector;
pub use connection::{CommandTimeouts, ConnectOptions, Connection, Connector, TransportExceptions};
pub use fork_guard::ForkGuards;
pub use monitor::connection::{Change, Event, LinkSettings};
pub use monitor::{HealthMonitors, Interrupt, LinkCounts};
pub use pool::ConnectionPool;
pub use protocol::error::ValkeyError;
pub use protocol::reply::Reply;
pub use tls::Tls;
pub use valkey_cluster_core::protocol;

/// Stack size of a thread that reads replies, in bytes. The client library reads nested lists by
/// recursion, and each level takes about 3 KB (measured with fred 10.1 and `opt-level = 1`: 20,000
/// levels fit into 64 MiB, 25,000 do not).
///
/// With the usual 2 MiB, some 700 levels would end the process, and a reply of 3 KB can have that
/// many. This size is enough for 100,000. Only the used part takes memory.
pub const STACK: usize = 512 << 20;

/// The ports on which nodes listen. Each address has one process, so that they are the same for all
/// nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ports {
    /// For clients.
    pub client: u16,
    /// For the cluster bus.
    pub bus: u16,
}

impl Default for Ports {
    /// The ports of the Pods: Valkey's default, and 10000 more for the bus.
    fn default() -> Self {
        Self { client: 6379, bus: 16379 }
    }
}

#[cfg(test)]
pub(crate) mod testing;
