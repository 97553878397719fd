//! Commands that pause the writers of a primary (`CLIENT PAUSE WRITE`). Reads go on, and each pause
//! ends by itself.

use super::connection::Connection;
use super::protocol::client_list::queued_bytes_in;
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
