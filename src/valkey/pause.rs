//! Commands that pause the writers of a primary (`CLIENT PAUSE WRITE`). Reads go on, and each pause
//! ends by itself.

use std::pin::pin;

use futures::FutureExt;

use super::commands;
use super::connection::Connection;
use super::protocol::client_list::{is_blocked, queued_bytes_in};
use super::protocol::error::ValkeyError;
use super::protocol::guard_commands::{self, Burst};

/// Sends commands together. Only the last one has to succeed.
pub async fn send(node: &dyn Connection, burst: &Burst) -> Result<(), ValkeyError> {
    let burst: Vec<Vec<&str>> =
        burst.iter().map(|words| words.iter().map(String::as_str).collect()).collect();
    node.call_many(&burst).await.pop().ok_or(ValkeyError::Reset)??.ok()
}

/// Pauses writes for this many milliseconds. A longer pause that is in force stays.
pub async fn pause_writes(node: &dyn Connection, ms: u64) -> Result<(), ValkeyError> {
    send(node, &guard_commands::pause(ms)).await
}

/// Lifts the pause. The pauses of a hand-over and of a slot migration are not affected.
pub async fn lift_pause(node: &dyn Connection) -> Result<(), ValkeyError> {
    send(node, &guard_commands::lift()).await
}

/// Returns how many bytes blocked clients have sent that are not executed yet.
pub async fn queued_bytes(node: &dyn Connection) -> Result<u64, ValkeyError> {
    let list = node.call(&["CLIENT", "LIST", "TYPE", "normal"]).await?;
    Ok(queued_bytes_in(&list.lossy_text()?))
}

/// A connection that waits in line with the paused writers of a node.
pub struct InLine {
    connection: Box<dyn Connection>,
    /// Its `CLIENT ID`.
    id: String,
}

impl InLine {
    /// Takes a connection that is used for nothing else.
    pub async fn new(connection: Box<dyn Connection>) -> Result<Self, ValkeyError> {
        let id = commands::client_id(connection.as_ref()).await?;
        Ok(Self { connection, id })
    }

    /// Whether it can still be used. A node with a `timeout` closes it while writers are held.
    pub fn is_open(&self) -> bool {
        self.connection.closed().now_or_never().is_none()
    }

    /// Executes the writes that wait on a paused node, and pauses it for `pause_ms`. `node` is
    /// another connection to it. While a hand-over or the end of a slot migration pauses the node,
    /// too, this waits for the end of that pause.
    pub async fn release_writes(&self, node: &dyn Connection, pause_ms: u64) -> Result<(), ValkeyError> {
        let pause = guard_commands::pause_behind_writers(pause_ms);
        let mut paused = pin!(send(self.connection.as_ref(), &pause));
        tokio::select! {
            result = &mut paused => {
                // A node that refuses writes has no line, and would keep an earlier, longer pause.
                result?;
                return send(node, &guard_commands::replace_pause(pause_ms)).await;
            }
            result = self.until_in_line(node) => result?,
        }
        lift_pause(node).await?;
        paused.await
    }

    async fn until_in_line(&self, node: &dyn Connection) -> Result<(), ValkeyError> {
        loop {
            let line = commands::client_line(node, &self.id).await?;
            if is_blocked(&line) {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests;
