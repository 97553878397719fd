//! Test helpers: a mock server that speaks just enough RESP for the client library, and real servers
//! configured with the operator's system users.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use testkit::valkey::{Config, PORT, Server, Subnet};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{CommandTimeouts, ConnectOptions, Ports};
use crate::resources::Credentials;

/// Maps a command to the mock server's reply: raw RESP, [`CLOSE`] or [`SILENCE`]. `None` selects the
/// default reply.
pub(crate) type Script = dyn Fn(&[String]) -> Option<String> + Send + Sync;

/// A mock server on its own loopback port. Dropping it stops the server and closes its connections.
pub(crate) struct MockServer {
    pub(crate) addr: SocketAddr,
    task: JoinHandle<()>,
    /// The number of open connections.
    open_connections: watch::Receiver<usize>,
}

impl Drop for MockServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl MockServer {
    /// Starts a server that replies according to `script`. Handshake commands and `PING` have default
    /// replies.
    pub(crate) async fn start(script: impl Fn(&[String]) -> Option<String> + Send + Sync + 'static) -> Self {
        Self::start_at("127.0.0.1:0".parse().unwrap(), script).await
    }

    pub(crate) async fn start_at(
        addr: SocketAddr,
        script: impl Fn(&[String]) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind(addr).await.unwrap();
        let addr = listener.local_addr().unwrap();
        let (open_count, open_connections) = watch::channel(0);
        let script: Arc<Script> = Arc::new(script);
        let task = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            loop {
                tokio::select! {
                    Ok((stream, _)) = listener.accept() => {
                        open_count.send_modify(|n| *n += 1);
                        connections.spawn(serve(stream, Arc::clone(&script)));
                    }
                    Some(_) = connections.join_next() => open_count.send_modify(|n| *n -= 1),
                }
            }
        });
        Self { addr, task, open_connections }
    }

    /// Waits until exactly `expected` connections are open.
    pub(crate) async fn wait_for_connections(&mut self, expected: usize) {
        let wait = self.open_connections.wait_for(|n| *n == expected);
        tokio::time::timeout(Duration::from_secs(5), wait)
            .await
            .unwrap_or_else(|_| panic!("expected {expected} open connections within 5 s"))
            .unwrap();
    }
}

async fn serve(stream: TcpStream, script: Arc<Script>) {
    let (reader, mut writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    while let Some(argv) = command(&mut reader).await {
        let reply = script(&argv).or_else(|| default_reply(&argv));
        match reply {
            Some(text) if text == CLOSE => return,
            Some(text) if text == SILENCE => {
                let _ = reader.read_to_end(&mut Vec::new()).await;
                return;
            }
            Some(text) => writer.write_all(text.as_bytes()).await.unwrap_or(()),
            None => writer.write_all(b"-ERR unknown command\r\n").await.unwrap_or(()),
        }
    }
}

/// A script returns this to close the connection.
pub(crate) const CLOSE: &str = "close";
/// A script returns this to stop replying.
pub(crate) const SILENCE: &str = "silence";

fn default_reply(argv: &[String]) -> Option<String> {
    match argv[0].to_ascii_uppercase().as_str() {
        "HELLO" if argv[1] == "2" => Some("*2\r\n$5\r\nproto\r\n:2\r\n".to_owned()),
        "HELLO" => Some("%2\r\n$6\r\nserver\r\n$6\r\nvalkey\r\n$5\r\nproto\r\n:3\r\n".to_owned()),
        "CLIENT" => Some(":7\r\n".to_owned()),
        "INFO" => Some(bulk("# Server\r\nredis_version:7.2.4\r\n")),
        "PING" => Some("+PONG\r\n".to_owned()),
        _ => None,
    }
}

/// Encodes `text` as a bulk string.
pub(crate) fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

async fn command(read: &mut BufReader<tokio::net::tcp::OwnedReadHalf>) -> Option<Vec<String>> {
    let first = line(read).await?;
    let Some(count) = first.strip_prefix('*') else {
        // fred sends its handshake as an inline command: `HELLO 3 AUTH user password`.
        return Some(first.split_whitespace().map(str::to_owned).collect());
    };
    let mut argv = Vec::new();
    for _ in 0..count.parse().unwrap() {
        let len: usize = line(read).await?.strip_prefix('$').unwrap().parse().unwrap();
        let mut bytes = vec![0; len + 2];
        read.read_exact(&mut bytes).await.ok()?;
        bytes.truncate(len);
        argv.push(String::from_utf8(bytes).unwrap());
    }
    Some(argv)
}

async fn line(read: &mut BufReader<tokio::net::tcp::OwnedReadHalf>) -> Option<String> {
    let mut line = String::new();
    read.read_line(&mut line).await.ok().filter(|n| *n > 0)?;
    Some(line.trim_end().to_owned())
}

/// Returns options with short timeouts and no credentials.
pub(crate) fn access() -> ConnectOptions {
    let limits = CommandTimeouts {
        connect: Duration::from_millis(300),
        reply: Duration::from_millis(300),
        long_reply: Duration::from_millis(900),
    };
    ConnectOptions { limits, ..ConnectOptions::default() }
}

/// Returns a script that maps these command lines to replies, and uses the defaults otherwise.
pub(crate) fn scripted_replies(
    pairs: &[(&str, &str)],
) -> impl Fn(&[String]) -> Option<String> + Send + Sync + 'static {
    let map: BTreeMap<String, String> =
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    move |argv| map.get(&argv.join(" ")).cloned()
}

/// The Valkey versions of the recorded replies.
pub(crate) const VERSIONS: [&str; 3] = ["8.0", "8.1", "9.1"];

/// Returns a reply recorded from a real server, stored in
/// `core/src/protocol/testdata/<version>-<fixture>.txt`.
pub(crate) fn recorded(version: &str, fixture: &str) -> String {
    let path = format!("{}/core/src/protocol/testdata/{version}-{fixture}.txt", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// The ports shared by all real servers, each of which has its own IP address.
pub(crate) const REAL_PORTS: Ports = Ports { client: PORT, bus: PORT + 10_000 };

/// Starts a real server at the subnet's next address. `settings` are extra `--name value` arguments.
pub(crate) fn start_server(
    program: &str,
    subnet: &mut Subnet,
    credentials: &Credentials,
    settings: &[&str],
) -> Server {
    let config = Config::system_users(credentials).with_arguments(settings);
    Server::start(Command::new(program), SocketAddr::new(subnet.next_ip(), PORT), &config)
}
