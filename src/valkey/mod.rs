//! The Valkey client layer. It contains no decision logic.
//!
//! [`Connection`] is one open connection, [`Connector`] opens it, and [`fred`] implements both over
//! TCP. [`commands`] has one typed function per command, and [`protocol`] parses the replies.
//! [`HealthMonitors`] keep a connection open to every node, to detect a process exit within
//! milliseconds.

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
pub mod tls;

pub use self::fred::FredConnector;
pub use connection::{CommandTimeouts, ConnectOptions, Connection, Connector, TransportExceptions};
pub use fork_guard::ForkGuards;
pub use monitor::connection::{Change, Event, MonitorSettings};
pub use monitor::{HealthMonitors, Interrupt, LinkCounts};
pub use pool::ConnectionPool;
pub use protocol::error::ValkeyError;
pub use protocol::reply::Reply;
pub use tls::Tls;
pub use valkey_cluster_core::protocol;

/// Stack size for threads that parse replies, in bytes. The client library parses nested lists
/// recursively, using about 3 KB per level (measured with fred 10.1 and `opt-level = 1`: 20,000 levels
/// fit in 64 MiB, 25,000 do not).
///
/// The default 2 MiB stack overflows at about 700 levels, which a 3 KB reply can reach. This size
/// handles 100,000 levels, and only the pages actually used consume memory.
pub const THREAD_STACK_BYTES: usize = 512 << 20;

/// The ports that nodes listen on. Each node has its own IP address, so all nodes use the same ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ports {
    /// The client port.
    pub client: u16,
    /// The cluster bus port.
    pub bus: u16,
}

impl Default for Ports {
    /// Valkey's default ports, which the Pods use. The bus port is the client port plus 10000.
    fn default() -> Self {
        Self { client: 6379, bus: 16379 }
    }
}

#[cfg(test)]
pub(crate) mod testing;
