//! Connects to nodes over TCP with the client library fred 10.
//!
//! This module works around five fred behaviors. Each is covered by a test, the last by
//! `tests/real_valkey/observation_cost.rs`:
//!
//! - fred keeps the socket and task alive after the last handle is dropped, so we own the task and
//!   abort it.
//! - It queues commands forever once the connection has failed, so we check that the task is alive, put
//!   a timeout on every call, and close the connection after a timeout.
//! - It retries commands that may already have run, so we allow only one attempt.
//! - It reconnects automatically if given a reconnect policy, so we do not set one.
//! - It only notifies existing listeners of a new connection, so we subscribe before connecting.
//!   Without this, one in 8,000 successful connections timed out on a busy machine.
//!
//! fred sends `HELLO 3 AUTH user password` as an inline command, so the username and password must not
//! contain spaces or quotes. The operator generates alphanumeric passwords.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use ::fred::clients::Client;
use ::fred::error::{Error, ErrorKind};
use ::fred::interfaces::ClientLike;
use ::fred::types::config::{
    Config, Options, Server, ServerConfig, TlsConfig, TlsConnector, UnresponsiveConfig,
};
use ::fred::types::{Builder, ClusterHash, CustomCommand, RespVersion, Value};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use rustls::ClientConfig;
use tokio::task::AbortHandle;

use super::connection::{
    CommandTimeouts, ConnectOptions, Connection, Connector, NO_EVICT, byte_args, with_timeout,
};
use super::login::{self, Login};
use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;
use super::protocol::resp::encode;
use super::session::Session;

/// Margin for our own timeout around fred's connect timeout, which does not always fire.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(250);

/// Pipelines with at least this many commands are followed by a separate [`TRAILER`]. fred sends one packet per
/// pipelined command unless another command is queued, and each packet wakes the node.
const LONG_PIPELINE: usize = 3;

/// A command without effect that fred also sends when it connects. A node accepts it even while loading.
const TRAILER: [&str; 2] = ["CLIENT", "ID"];

/// The capacity of each of fred's seven event channels. They are allocated for every connection, and only
/// the first connection event is read.
const EVENT_CAPACITY: usize = 2;

/// Opens connections over TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct FredConnector;

impl Connector for FredConnector {
    fn connect<'a>(
        &'a self,
        addr: SocketAddr,
        access: &'a ConnectOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Connection>, ValkeyError>> {
        Box::pin(async move {
            let node = login::try_all::<FredNode>(addr, access).await?;
            Ok(Box::new(node) as Box<dyn Connection>)
        })
    }

    /// Uses a plain socket, because setting up a fred client costs far more than the command.
    fn call_once<'a>(
        &'a self,
        addr: SocketAddr,
        access: &'a ConnectOptions,
        argv: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
        Box::pin(async move { login::try_all::<Session>(addr, access).await?.call(&encode([argv])).await? })
    }
}

struct FredNode {
    client: Client,
    limits: CommandTimeouts,
    /// fred's task, which owns the socket.
    task: AbortHandle,
    /// Resolves to the exit reason when the task ends.
    ended: Shared<BoxFuture<'static, ValkeyError>>,
    /// Whether a command has timed out.
    timed_out: AtomicBool,
}

impl Drop for FredNode {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Login for FredNode {
    async fn log_in(
        addr: SocketAddr,
        access: &ConnectOptions,
        tls: Option<&Arc<ClientConfig>>,
    ) -> Result<Self, ValkeyError> {
        let client = build_client(addr, access, tls.map(Arc::as_ref)).map_err(|e| from_fred(&e))?;
        let listener = client.clone();
        let mut connected = Box::pin(async move { listener.wait_for_connect().await });
        // Poll once to subscribe to the connect event before it can fire.
        let _ = futures::poll!(&mut connected);
        // Take ownership of the task before the first await, so that cancellation frees the socket.
        let running = client.connect();
        let task = running.abort_handle();
        let exit_reason = |task_result| match task_result {
            Ok(Err(error)) => from_fred(&error),
            Ok(Ok(())) | Err(_) => ValkeyError::Reset,
        };
        let ended = running.map(exit_reason).boxed().shared();
        let this = Self { client, limits: access.limits, task, ended, timed_out: AtomicBool::new(false) };
        // Allow one connect timeout for TCP and another for the handshake.
        with_timeout(access.limits.connect * 2 + TIMEOUT_MARGIN, async {
            tokio::select! {
                connected = connected => connected.map_err(|e| from_fred(&e)),
                why = this.ended.clone() => Err(why),
            }
        })
        .await?;
        if access.no_evict
            && let Err(why) = this.call(&NO_EVICT).await
            && why.is_connection_error()
        {
            return Err(why);
        }
        Ok(this)
    }
}

impl FredNode {
    fn is_closed(&self) -> bool {
        self.timed_out.load(Ordering::Relaxed) || self.task.is_finished()
    }

    /// Closes the connection after a timeout, because later replies could no longer be matched to
    /// commands and the timed-out command may or may not have run.
    fn close_on_timeout<T>(&self, outcome: Result<T, ValkeyError>) -> Result<T, ValkeyError> {
        if matches!(outcome, Err(ValkeyError::Timeout)) {
            self.timed_out.store(true, Ordering::Relaxed);
            self.task.abort();
        }
        outcome
    }

    async fn call_one(&self, argv: &[&str]) -> Result<Reply, ValkeyError> {
        if self.is_closed() {
            return Err(ValkeyError::Reset);
        }
        let (name, rest) = split_command(&byte_args(argv))?;
        let limit = self.limits.of(argv);
        let client = self.client.with_options(&single_attempt());
        let reply = with_timeout(limit, client.custom(name, rest).map(Ok)).await?;
        reply.map(from_value).map_err(|e| from_fred(&e))
    }

    async fn call_all(
        &self,
        commands: &[Vec<&[u8]>],
    ) -> Result<Vec<Result<Reply, ValkeyError>>, ValkeyError> {
        if self.is_closed() {
            return Err(ValkeyError::Reset);
        }
        let limit = self.limits.for_pipeline(commands);
        let pipeline = self.client.pipeline();
        let pipeline = pipeline.with_options(&single_attempt());
        for argv in commands {
            let (name, rest) = split_command(argv)?;
            // This only adds the command to the pipeline; its reply comes from `try_all`.
            pipeline.custom::<Value, _>(name, rest).await.map_err(|e| from_fred(&e))?;
        }
        let mut responses = Box::pin(pipeline.try_all::<Value>());
        let responses = match futures::poll!(&mut responses) {
            Poll::Ready(responses) => responses,
            Poll::Pending => {
                if commands.len() >= LONG_PIPELINE {
                    // One poll queues it behind the pipeline, and fred discards the reply.
                    drop(self.call_one(&TRAILER).now_or_never());
                }
                with_timeout(limit, responses.map(Ok)).await?
            }
        };
        Ok(responses.into_iter().map(|reply| reply.map(from_value).map_err(|e| from_fred(&e))).collect())
    }
}

impl Connection for FredNode {
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
        Box::pin(async move { self.close_on_timeout(self.call_one(argv).await) })
    }

    fn call_many_bytes<'a>(
        &'a self,
        commands: &'a [Vec<&'a [u8]>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
        Box::pin(async move {
            match self.call_all(commands).await {
                Ok(responses) if responses.len() == commands.len() => responses,
                // fred returns a single error if the whole pipeline failed.
                Ok(responses) => {
                    let why = responses.into_iter().find_map(Result::err).unwrap_or(ValkeyError::Reset);
                    vec![self.close_on_timeout(Err(why)); commands.len()]
                }
                Err(why) => vec![self.close_on_timeout(Err(why)); commands.len()],
            }
        })
    }

    fn closed(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.ended.clone().map(drop))
    }
}

fn build_client(
    addr: SocketAddr,
    access: &ConnectOptions,
    tls: Option<&ClientConfig>,
) -> Result<Client, Error> {
    // fred joins host and port with a colon and parses the result.
    let host = match addr.ip() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    };
    let mut server = Server::new(host, addr.port());
    // Use a placeholder, because a bracketed address is not a valid server name. Our verifier ignores
    // the name anyway (see `tls`).
    server.tls_server_name = tls.map(|_| "valkey".into());
    let tls = tls.map(|config| TlsConfig::from(TlsConnector::from(config.clone())));
    let config = Config {
        fail_fast: true,
        username: access.username.clone(),
        password: access.password.clone(),
        version: RespVersion::RESP3,
        server: ServerConfig::Centralized { server },
        tls,
        ..Default::default()
    };
    Builder::from_config(config)
        .with_connection_config(|c| {
            c.connection_timeout = access.limits.connect;
            c.internal_command_timeout = access.limits.connect;
            c.max_command_attempts = 1;
            c.max_redirections = 0;
            // Leave unresponsiveness detection off, because it would close the connection during a slow
            // command.
            c.unresponsive = UnresponsiveConfig::default();
            c.tcp.nodelay = Some(true);
        })
        .with_performance_config(|p| p.broadcast_channel_capacity = EVENT_CAPACITY)
        .build()
}

fn single_attempt() -> Options {
    Options { max_attempts: Some(1), fail_fast: true, ..Default::default() }
}

fn split_command(argv: &[&[u8]]) -> Result<(CustomCommand, Vec<Value>), ValkeyError> {
    let (name, rest) =
        argv.split_first().ok_or_else(|| ValkeyError::Protocol("an empty command".to_owned()))?;
    let name = CustomCommand::new(String::from_utf8_lossy(name).into_owned(), ClusterHash::Random, false);
    Ok((name, rest.iter().map(|a| as_argument(a)).collect()))
}

fn as_argument(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => Value::from(text),
        Err(_) => Value::Bytes(bytes.to_vec().into()),
    }
}

fn from_value(value: Value) -> Reply {
    match value {
        Value::Null => Reply::Nil,
        Value::Boolean(b) => Reply::Int(i64::from(b)),
        Value::Integer(n) => Reply::Int(n),
        Value::Double(d) => Reply::Text(d.to_string()),
        Value::String(text) => Reply::Text(String::from(&*text)),
        Value::Bytes(bytes) => Reply::from(bytes.to_vec()),
        Value::Queued => Reply::Text("QUEUED".to_owned()),
        Value::Array(items) => Reply::List(items.into_iter().map(from_value).collect()),
        Value::Map(map) => Reply::Map(
            map.inner()
                .into_iter()
                .map(|(k, v)| (k.as_str_lossy().into_owned(), from_value(v)))
                .collect::<BTreeMap<_, _>>(),
        ),
    }
}

/// Converts a fred error. fred uses one type for server and client errors, so they are told apart by
/// their text. Server errors start with an uppercase code; client errors are sentences or the debug
/// output of a `std::io::Error`.
fn from_fred(error: &Error) -> ValkeyError {
    let text = error.details();
    let first_word = text.split_whitespace().next().unwrap_or_default();
    if first_word.len() > 1 && first_word.bytes().all(|b| b.is_ascii_uppercase()) {
        return ValkeyError::from_error_reply(text);
    }
    match error.kind() {
        ErrorKind::Timeout => ValkeyError::Timeout,
        ErrorKind::Auth => ValkeyError::Auth(text.to_owned()),
        ErrorKind::IO if text.contains("AlertReceived") => ValkeyError::Auth(text.to_owned()),
        ErrorKind::IO if text.contains("ConnectionRefused") => ValkeyError::Refused,
        // `TimedOut` comes from the kernel and means that the remote host stopped acknowledging
        // packets.
        ErrorKind::IO if text.contains("Unreachable") || text.contains("TimedOut") => {
            ValkeyError::Unreachable
        }
        ErrorKind::IO | ErrorKind::Canceled => ValkeyError::Reset,
        _ => ValkeyError::Protocol(format!("{error}")),
    }
}

#[cfg(test)]
mod tests;
