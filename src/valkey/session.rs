//! An authenticated socket with timeouts. Between its checks, a health monitor's session also runs commands
//! for reconcile passes that cannot open their own connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::future::BoxFuture;
use rustls::ClientConfig;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use valkey_cluster_socket::{Response, Socket};

use crate::valkey::connection::{CommandTimeouts, ConnectOptions, Connection, byte_args, with_timeout};
use crate::valkey::login::Login;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::resp::encode;

/// Maximum reply size in bytes. A pass may need `CLIENT LIST` from a node at `maxclients`.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// An authenticated connection. It must be dropped after any error, since a reply may still be outstanding.
pub(super) struct Session {
    socket: Socket,
    requests: mpsc::UnboundedReceiver<Request>,
    /// The sending side of `requests`. Reconcile passes use clones of it.
    pub(super) shared: SharedConnection,
}

/// A handle through which a pass uses a monitor's connection. It does not keep the connection open. If the pass
/// stops waiting for a reply, the monitor still reads and discards it. If the reply does not arrive in time, the
/// monitor closes the connection.
#[derive(Clone)]
pub struct SharedConnection {
    requests: mpsc::UnboundedSender<Request>,
    limits: CommandTimeouts,
}

/// A pipeline of commands from a pass.
struct Request {
    encoded: Vec<u8>,
    /// The number of commands, and so of replies to read.
    count: usize,
    /// Timeout for the whole pipeline.
    limit: Duration,
    responses: oneshot::Sender<Result<Vec<Response>, ValkeyError>>,
}

impl Login for Session {
    async fn log_in(
        addr: SocketAddr,
        access: &ConnectOptions,
        tls: Option<&Arc<ClientConfig>>,
    ) -> Result<Self, ValkeyError> {
        let connect = Socket::connect(addr, tls, access.ack_timeout, MAX_REPLY_BYTES);
        let socket = with_timeout(access.limits.connect, connect.err_into()).await?;
        let (sender, requests) = mpsc::unbounded_channel();
        let mut session =
            Self { socket, requests, shared: SharedConnection { requests: sender, limits: access.limits } };
        let mut hello = vec!["HELLO", "2"];
        if let Some(password) = &access.password {
            hello.extend(["AUTH", access.user(), password]);
        }
        session.call(&encode([hello])).await??;
        Ok(session)
    }
}

impl Session {
    /// Sends one encoded command and returns the node's response.
    ///
    /// # Errors
    /// If the connection fails or times out.
    pub(super) async fn call(&mut self, command: &[u8]) -> Result<Response, ValkeyError> {
        with_timeout(self.shared.limits.reply, async {
            self.socket.send(command).await?;
            Ok(self.socket.receive().await?)
        })
        .await
    }

    /// Serves requests from passes until `deadline`.
    ///
    /// # Errors
    /// As soon as the connection closes, or the node sends an unrequested reply.
    pub(super) async fn idle_until(&mut self, deadline: Instant) -> Result<(), ValkeyError> {
        loop {
            tokio::select! {
                () = sleep_until(deadline) => return Ok(()),
                Some(request) = self.requests.recv() => self.serve(request).await?,
                received = self.socket.receive() => {
                    return Err(received.err().map_or(ValkeyError::Reset, ValkeyError::from));
                }
            }
        }
    }

    async fn serve(&mut self, request: Request) -> Result<(), ValkeyError> {
        // The pass has given up, so its commands may be outdated.
        if request.responses.is_closed() {
            return Ok(());
        }
        let responses = with_timeout(request.limit, async {
            self.socket.send(&request.encoded).await?;
            let mut responses = Vec::new();
            for _ in 0..request.count {
                responses.push(self.socket.receive().await?);
            }
            Ok(responses)
        })
        .await;
        let outcome = responses.as_ref().map(drop).map_err(ValkeyError::clone);
        let _ = request.responses.send(responses);
        outcome
    }
}

impl SharedConnection {
    async fn submit(&self, commands: &[Vec<&[u8]>]) -> Result<Vec<Response>, ValkeyError> {
        let (responses, receiver) = oneshot::channel();
        let limit = self.limits.for_pipeline(commands);
        let request = Request { encoded: encode(commands), count: commands.len(), limit, responses };
        self.requests.send(request).map_err(|_| ValkeyError::Reset)?;
        with_timeout(limit, receiver.map_err(|_| ValkeyError::Reset)).await?
    }
}

impl Connection for SharedConnection {
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Response> {
        Box::pin(async move { self.submit(&[byte_args(argv)]).await?.pop().ok_or(ValkeyError::Reset)? })
    }

    fn call_many_bytes<'a>(&'a self, commands: &'a [Vec<&'a [u8]>]) -> BoxFuture<'a, Vec<Response>> {
        Box::pin(
            async move { self.submit(commands).await.unwrap_or_else(|why| vec![Err(why); commands.len()]) },
        )
    }

    fn closed(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.requests.closed())
    }
}
