//! Atomically runs the writes waiting on a paused node and pauses it again. No matter when the operator
//! crashes, the node does either both or neither.
//!
//! A node resumes unblocked clients in order, and does not read from any socket until it has resumed
//! them all. Two connections, the *pauser* and the *unpauser*, therefore take turns running [queued
//! commands](super::held_burst):
//!
//! 1. The pauser unblocks the unpauser, and blocks again.
//! 2. The unpauser lifts the pause, which unblocks the writers. Then it unblocks the pauser.
//! 3. The writers run.
//! 4. The pauser pauses them.
//!
//! The operator must start this sequence by unblocking the pauser. If it sent the unpause command directly and
//! then crashed, the node could see that command and the pauser's closed connection at the same moment. It would
//! then lift the old pause but discard the new one (measured on Valkey 8.0.1, 8.1.1 and 9.1.2).

use std::net::SocketAddr;

use super::commands;
use super::connection::{ConnectOptions, Connection, Connector, byte_args};
use super::held_burst::{BLOCKING_WAIT, BurstConnection, HeldBurst};
use super::protocol::Info;
use super::protocol::error::ValkeyError;
use super::protocol::guard_commands::SECTIONS;

/// The two connections that release the writers of one node.
pub struct Releaser {
    pauser: BurstConnection,
    unpauser: BurstConnection,
}

impl Releaser {
    /// Opens both connections. `node` is a third connection to the node at `addr`, as the same user.
    pub async fn connect(
        node: &dyn Connection,
        connector: &dyn Connector,
        addr: SocketAddr,
        access: &ConnectOptions,
    ) -> Result<Self, ValkeyError> {
        let pauser = BurstConnection::new(connector.connect(addr, access).await?, node).await?;
        let unpauser = BurstConnection::new(connector.connect(addr, access).await?, node).await?;
        // Grant the permission if it is missing. A node set up by an earlier operator version lacks it, and
        // its users are not updated while its cluster's reconciliation is paused.
        if let Err(ValkeyError::Denied(_)) = node.call(&["CLIENT", "UNBLOCK", pauser.id()]).await {
            commands::acl_setuser(node, access.user(), &["+client|unblock"]).await?;
        }
        Ok(Self { pauser, unpauser })
    }

    /// Whether both connections can still be used.
    pub fn is_open(&self) -> bool {
        self.pauser.is_open() && self.unpauser.is_open()
    }

    /// Runs the waiting writes and replaces the pause with one of `pause_ms` milliseconds. If a planned
    /// failover or the final phase of a slot migration has also paused the node, the writes keep waiting.
    ///
    /// Returns the guard's `INFO` sections as of just after the writes, which saves it a round trip.
    ///
    /// # Errors
    /// If a connection fails. The releaser must then be dropped, and the node stays paused.
    pub async fn release(&mut self, node: &dyn Connection, pause_ms: u64) -> Result<Info, ValkeyError> {
        let (pauser_id, unpauser_id) = (self.pauser.id().to_owned(), self.unpauser.id().to_owned());
        let pause_ms = pause_ms.to_string();
        let info_command = [&["INFO"], SECTIONS.as_slice()].concat();
        let pauser = self.pauser.hold(vec![
            byte_args(&["CLIENT", "UNBLOCK", &unpauser_id]),
            byte_args(&BLOCKING_WAIT),
            byte_args(&["CLIENT", "PAUSE", &pause_ms, "WRITE"]),
            byte_args(&info_command),
        ]);
        let unpauser = self
            .unpauser
            .hold(vec![byte_args(&["CLIENT", "UNPAUSE"]), byte_args(&["CLIENT", "UNBLOCK", &pauser_id])]);
        let start_release = async {
            tokio::try_join!(wait_until_received(&pauser, node), wait_until_received(&unpauser, node))?;
            pauser.unblock(node).await
        };
        let (info, (), ()) = tokio::try_join!(send_pause(&pauser), send(&unpauser), start_release)?;
        Ok(info)
    }
}

/// Sends a burst. Only the last command has to succeed: `WAIT` fails on a node that has become a replica.
async fn send(burst: &HeldBurst<'_>) -> Result<(), ValkeyError> {
    burst.send().await.pop().ok_or(ValkeyError::Reset)?.map(drop)
}

/// Sends the pauser's burst, which ends with the pause and `INFO`. Both have to succeed.
async fn send_pause(burst: &HeldBurst<'_>) -> Result<Info, ValkeyError> {
    let mut replies = burst.send().await;
    let info = replies.pop().ok_or(ValkeyError::Reset)?;
    replies.pop().ok_or(ValkeyError::Reset)??;
    Info::parse(&info?.lossy_text()?)
}

async fn wait_until_received(burst: &HeldBurst<'_>, node: &dyn Connection) -> Result<(), ValkeyError> {
    while !burst.has_arrived(node).await? {}
    Ok(())
}

#[cfg(test)]
mod tests;
