//! Commands that pause the writers of a primary (`CLIENT PAUSE WRITE`). Reads go on, and each pause
//! ends by itself.

use super::commands;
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

/// Executes the writes that wait on a paused node, and pauses it for `pause_ms`. `in_line` is a
/// second connection to it.
pub async fn release_writes(
    node: &dyn Connection,
    in_line: &dyn Connection,
    pause_ms: u64,
) -> Result<(), ValkeyError> {
    let lift = async {
        // The other connection takes its place in the line during this round trip.
        commands::ping(node).await?;
        lift_pause(node).await?;
        // A node that refuses writes has no line, and has executed the other pause too early.
        pause_writes(node, pause_ms).await
    };
    let pause = guard_commands::pause_behind_writers(pause_ms);
    futures::future::try_join(send(in_line, &pause), lift).await.map(drop)
}
