//! Connects to nodes over TCP with the client library fred 10.
//!
//! fred has five properties that must not affect the rest of the operator. Each is covered by a
//! test, the last by `tests/real_valkey/observation_cost.rs`:
//!
//! - It keeps socket and task after the last handle is dropped. So the task is owned here and
//!   aborted.
//! - It queues commands forever after the connection has failed. So a finished task is checked
//!   first, every wait has a limit, and a connection with an overdue reply is closed.
//! - It would repeat a command that may already have been executed. So the number of attempts is 1.
//! - It reconnects by itself if it is given a policy. So it is given none.
//! - It reports a new connection only to listeners that exist already. So listening starts before
//!   connecting. (Otherwise, on a busy machine, one of 8,000 connections was open and yet waited
//!   for until the limit.)
//!
//! fred greets with `HELLO 3 AUTH user password` in one plain line, so user and password must not
//! contain spaces or quotes. Those that the operator generates are letters and digits.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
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

use super::connection::{CommandTimeouts, ConnectOptions, Connection, Connector, with_timeout, words};
use super::login::{self, Login};
use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;
use super::protocol::resp::encode;
use super::session::Session;

/// Added to fred's own time limit for connecting, which does not always take effect.
const SLACK: Duration = Duration::from_millis(250);

/// From this number of commands on, a `PING` is queued behind a burst. fred sends a packet for each
/// command of a pipeline unless another command waits.
const LONG_BURST: usize = 32;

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
    /// The task of fred that owns the socket.
    task: AbortHandle,
    /// Completes when that task has ended, with the reason.
    ended: Shared<BoxFuture<'static, ValkeyError>>,
    /// Whether a reply was overdue.
    given_up: AtomicBool,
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
        let waits = client.clone();
        let mut open = Box::pin(async move { waits.wait_for_connect().await });
        // The first poll starts to listen; there is no event yet.
        let _ = futures::poll!(&mut open);
        // Owned before the first await, so that a cancelled connect frees the socket.
        let running = client.connect();
        let task = running.abort_handle();
        let why_ended = |end| match end {
            Ok(Err(error)) => from_fred(&error),
            Ok(Ok(())) | Err(_) => ValkeyError::Reset,
        };
        let ended = running.map(why_ended).boxed().shared();
        let this = Self { client, limits: access.limits, task, ended, given_up: AtomicBool::new(false) };
        // Once for the socket, once for the greeting.
        with_timeout(access.limits.connect * 2 + SLACK, async {
            tokio::select! {
                open = open => open.map_err(|e| from_fred(&e)),
                why = this.ended.clone() => Err(why),
            }
        })
        .await?;
        Ok(this)
    }
}

impl FredNode {
    fn is_closed(&self) -> bool {
        self.given_up.load(Ordering::Relaxed) || self.task.is_finished()
    }

    /// Closes the connection after an overdue reply: the next reply could belong to any command,
    /// and it is unknown whether this one was executed.
    fn give_up_if_late<T>(&self, outcome: Result<T, ValkeyError>) -> Result<T, ValkeyError> {
        if matches!(outcome, Err(ValkeyError::Timeout)) {
            self.given_up.store(true, Ordering::Relaxed);
            self.task.abort();
        }
        outcome
    }

    async fn call_one(&self, argv: &[&str]) -> Result<Reply, ValkeyError> {
        if self.is_closed() {
            return Err(ValkeyError::Reset);
        }
        let (name, rest) = split_command(&words(argv))?;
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
        let limit = self.limits.of_burst(commands);
        let pipeline = self.client.pipeline();
        let pipeline = pipeline.with_options(&single_attempt());
        for argv in commands {
            let (name, rest) = split_command(argv)?;
            // This only adds the command to the pipeline; its reply comes from `try_all`.
            pipeline.custom::<Value, _>(name, rest).await.map_err(|e| from_fred(&e))?;
        }
        let trailer = async {
            if commands.len() >= LONG_BURST {
                drop(Box::pin(self.call_one(&["PING"])).await);
            }
        };
        let sent = futures::future::join(pipeline.try_all::<Value>(), trailer);
        let (answers, ()) = with_timeout(limit, Box::pin(sent).map(Ok)).await?;
        Ok(answers.into_iter().map(|a| a.map(from_value).map_err(|e| from_fred(&e))).collect())
    }
}

impl Connection for FredNode {
    fn call<'a>(&'a self, argv: &'a [&'a str]) -> BoxFuture<'a, Result<Reply, ValkeyError>> {
        Box::pin(async move { self.give_up_if_late(self.call_one(argv).await) })
    }

    fn call_many_bytes<'a>(
        &'a self,
        commands: &'a [Vec<&'a [u8]>],
    ) -> BoxFuture<'a, Vec<Result<Reply, ValkeyError>>> {
        Box::pin(async move {
            match self.call_all(commands).await {
                Ok(answers) if answers.len() == commands.len() => answers,
                // fred returns one error if the whole burst has failed.
                Ok(answers) => {
                    let why = answers.into_iter().find_map(Result::err).unwrap_or(ValkeyError::Reset);
                    vec![self.give_up_if_late(Err(why)); commands.len()]
                }
                Err(why) => vec![self.give_up_if_late(Err(why)); commands.len()],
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
    // A placeholder: an address in brackets is no valid server name, and the operator's own
    // verifier ignores the name (see `tls`).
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
            // Disabled: it would close the connection during a long command.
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

/// Converts an error of fred, which has the errors of the node and its own in one type. Those of a
/// node start with a word in capitals. fred's own are sentences, or for I/O the debug text of
/// `std::io::Error`.
fn from_fred(error: &Error) -> ValkeyError {
    let text = error.details();
    let first = text.split_whitespace().next().unwrap_or_default();
    if first.len() > 1 && first.bytes().all(|b| b.is_ascii_uppercase()) {
        return ValkeyError::from_answer(text);
    }
    match error.kind() {
        ErrorKind::Timeout => ValkeyError::Timeout,
        ErrorKind::Auth => ValkeyError::Auth(text.to_owned()),
        ErrorKind::IO if text.contains("AlertReceived") => ValkeyError::Auth(text.to_owned()),
        ErrorKind::IO if text.contains("ConnectionRefused") => ValkeyError::Refused,
        // `TimedOut` comes from the kernel: the other host has acknowledged nothing.
        ErrorKind::IO if text.contains("Unreachable") || text.contains("TimedOut") => {
            ValkeyError::Unreachable
        }
        ErrorKind::IO | ErrorKind::Canceled => ValkeyError::Reset,
        _ => ValkeyError::Protocol(format!("{error}")),
    }
}

#[cfg(test)]
mod tests;
