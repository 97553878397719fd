//! Pauses writes on a primary (`CLIENT PAUSE WRITE`). Reads continue, and every pause expires
//! automatically.

use super::connection::Connection;
use super::protocol::client_list::parse_queued_bytes;
use super::protocol::error::ValkeyError;
use super::protocol::guard_commands::{self, Pipeline};

/// Sends the commands in `burst` as one pipeline. Only the last one has to succeed.
pub async fn send(node: &dyn Connection, burst: &Pipeline) -> Result<(), ValkeyError> {
    let burst: Vec<Vec<&str>> = burst.iter().map(|args| args.iter().map(String::as_str).collect()).collect();
    node.call_many(&burst).await.pop().ok_or(ValkeyError::Reset)??.ok()
}

/// Pauses writes for `ms` milliseconds. This does not shorten an existing pause.
pub async fn pause_writes(node: &dyn Connection, ms: u64) -> Result<(), ValkeyError> {
    send(node, &guard_commands::pause(ms)).await
}

/// Lifts the pause. Pauses caused by a planned failover or a slot migration are unaffected.
pub async fn lift_pause(node: &dyn Connection) -> Result<(), ValkeyError> {
    send(node, &guard_commands::unpause()).await
}

/// Returns the size in bytes of the commands that blocked clients have queued.
pub async fn queued_bytes(node: &dyn Connection) -> Result<u64, ValkeyError> {
    let list = node.call(&["CLIENT", "LIST", "TYPE", "normal"]).await?;
    Ok(parse_queued_bytes(&list.lossy_text()?))
}
