//! Held bursts: pipelines that a node runs without interleaving other clients' commands, for cases
//! where `MULTI` cannot be used.
//!
//! The commands are queued behind a `WAIT` that blocks indefinitely. Once the node has received them
//! all, a second connection unblocks the `WAIT`, and the node runs the commands before reading from any
//! other socket. If the connection closes first, none of them run (measured on Valkey 8.0.1, 8.1.1 and
//! 9.1.2).

use std::time::Duration;

use futures::FutureExt;
use tokio::time::sleep;

use super::commands;
use super::connection::{Connection, byte_args};
use super::protocol::client_list::client_field;
use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;

/// Blocks a connection until `CLIENT UNBLOCK`, because no node has a million replicas.
pub const BLOCKING_WAIT: [&str; 3] = ["WAIT", "1000000", "0"];

/// How often to check whether the node has received all commands.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A connection dedicated to held bursts.
pub struct BurstConnection {
    connection: Box<dyn Connection>,
    /// The connection's `CLIENT ID`.
    id: String,
    /// The connection's expected `tot-net-in` byte count (in `CLIENT LIST`) once the latest burst has fully
    /// arrived.
    expected_bytes: usize,
}

/// Commands queued behind a blocking `WAIT`.
pub struct HeldBurst<'a> {
    burst_connection: &'a BurstConnection,
    commands: Vec<Vec<&'a [u8]>>,
}

impl BurstConnection {
    /// Wraps `connection`. `control` is a second connection to the same node.
    pub async fn new(connection: Box<dyn Connection>, control: &dyn Connection) -> Result<Self, ValkeyError> {
        let id = commands::client_id(connection.as_ref()).await?;
        let expected_bytes = received_bytes(control, &id).await?;
        Ok(Self { connection, id, expected_bytes })
    }

    /// Returns the connection's `CLIENT ID`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether the connection is still open. A node with `timeout` set closes idle connections.
    pub fn is_open(&self) -> bool {
        self.connection.closed().now_or_never().is_none()
    }

    /// Prepares the next burst, which must be sent exactly once.
    pub fn hold<'a>(&'a mut self, commands: Vec<Vec<&'a [u8]>>) -> HeldBurst<'a> {
        let commands: Vec<_> = [byte_args(&BLOCKING_WAIT)].into_iter().chain(commands).collect();
        self.expected_bytes += commands.iter().map(|args| encoded_bytes(args)).sum::<usize>();
        HeldBurst { burst_connection: self, commands }
    }
}

impl HeldBurst<'_> {
    /// Sends the burst and returns the replies once it is unblocked. The first reply is the `WAIT`'s.
    pub async fn send(&self) -> Vec<Result<Reply, ValkeyError>> {
        self.burst_connection.connection.call_many_bytes(&self.commands).await
    }

    /// Whether the node has received the entire burst.
    pub async fn has_arrived(&self, control: &dyn Connection) -> Result<bool, ValkeyError> {
        Ok(received_bytes(control, &self.burst_connection.id).await? >= self.burst_connection.expected_bytes)
    }

    /// Unblocks the burst, so that the node runs it.
    pub async fn unblock(&self, control: &dyn Connection) -> Result<(), ValkeyError> {
        control.call(&["CLIENT", "UNBLOCK", &self.burst_connection.id]).await.map(drop)
    }
}

/// Runs `commands` atomically and returns their replies. `burst_connection` and `control` are two
/// connections to the node. `while_waiting` is called repeatedly until the node has received all
/// commands, and `permit` is awaited just before they run.
///
/// # Errors
/// If `while_waiting`, `permit` or a connection fails. No command has run in that case, unless the
/// unblock was already sent.
pub async fn run_atomically<F: Future<Output = Result<(), ValkeyError>>>(
    burst_connection: Box<dyn Connection>,
    control: &dyn Connection,
    commands: Vec<Vec<&[u8]>>,
    while_waiting: impl Fn() -> F,
    permit: impl Future<Output = Result<(), ValkeyError>>,
) -> Result<Vec<Result<Reply, ValkeyError>>, ValkeyError> {
    let mut burst_connection = BurstConnection::new(burst_connection, control).await?;
    let burst = burst_connection.hold(commands);
    let release = async {
        while !burst.has_arrived(control).await? {
            while_waiting().await?;
            sleep(POLL_INTERVAL).await;
        }
        permit.await?;
        burst.unblock(control).await
    };
    let send = async {
        let mut replies = burst.send().await;
        replies.remove(0).map(|_| replies)
    };
    // Building a long burst exhausts tokio's cooperative budget on every poll. `try_join!` alternates
    // which future it polls first; a fixed order would starve `while_waiting` for seconds.
    let (replies, ()) = tokio::try_join!(send, release)?;
    Ok(replies)
}

/// Returns how many bytes the node has read from the connection with this id.
async fn received_bytes(node: &dyn Connection, id: &str) -> Result<usize, ValkeyError> {
    let line = commands::client_line(node, id).await?;
    client_field(&line, "tot-net-in=").and_then(|bytes| bytes.parse().ok()).ok_or(ValkeyError::Reset)
}

/// Returns the length of a command in RESP: an array of bulk strings.
fn encoded_bytes(args: &[&[u8]]) -> usize {
    let header = |count: usize| "*\r\n".len() + count.to_string().len();
    header(args.len()) + args.iter().map(|arg| header(arg.len()) + arg.len() + "\r\n".len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use futures::future::{BoxFuture, err, ok, pending};
    use tokio::task::coop::consume_budget;

    use super::*;

    /// A mock connection that, like the client library fred, consumes tokio's cooperative budget for each command.
    /// Every pipeline then fails with `Reset`.
    struct CooperativeConnection;

    impl Connection for CooperativeConnection {
        fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
            Box::pin(async move {
                consume_budget().await;
                Ok(if argv[1] == "ID" { Reply::Int(7) } else { Reply::Text("id=7 tot-net-in=0".to_owned()) })
            })
        }

        fn call_many_bytes<'a>(
            &'a self,
            commands: &'a [Vec<&'a [u8]>],
        ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
            Box::pin(async move {
                for _ in commands {
                    consume_budget().await;
                }
                vec![Err(ValkeyError::Reset)]
            })
        }

        fn closed(&self) -> BoxFuture<'_, ()> {
            Box::pin(pending())
        }
    }

    #[tokio::test]
    async fn long_burst_does_not_starve_callback() {
        let commands = vec![vec![b"PING".as_slice()]; 10_000];
        let callback_ran = ValkeyError::Server("the callback ran".to_owned());
        let while_waiting = || err(callback_ran.clone());
        let outcome = run_atomically(
            Box::new(CooperativeConnection),
            &CooperativeConnection,
            commands,
            while_waiting,
            ok(()),
        )
        .await;
        assert_eq!(outcome, Err(callback_ran));
    }
}
