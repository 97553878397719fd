//! A connection to one node: sends commands in order, with a timeout for every wait. Sockets are
//! opened only through the given connector.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::parser::{Reply, encode_command, parse_reply};

/// Timeout for a port-forward to reach its node, which takes several requests to the API server, the
/// kubelet and the container runtime. With a shorter timeout and retries, a busy API server would never
/// finish setting up any port-forward.
const PORT_FORWARD_SETUP: Duration = Duration::from_secs(20);

/// A byte stream to a node, over any transport.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// An open byte stream to a node.
pub type Socket = Box<dyn Stream>;

/// Opens a connection to an address: directly, from inside a network namespace, or with TLS.
pub type Connector = Arc<dyn Fn(SocketAddr) -> BoxFuture<'static, io::Result<Socket>> + Send + Sync>;

/// Returns the connector for a process that can reach the nodes directly.
pub fn direct_connector() -> Connector {
    Arc::new(|addr| Box::pin(async move { Ok(plain_socket(TcpStream::connect(addr).await?)) }))
}

/// Wraps a TCP connection.
pub fn plain_socket(stream: TcpStream) -> Socket {
    // Without TCP_NODELAY the connection is slower, but works.
    let _ = stream.set_nodelay(true);
    Box::new(stream)
}

/// A user and password for AUTH. The password is never printed.
#[derive(Clone, Default)]
pub struct Credentials {
    /// The ACL user; `None` means the default user.
    pub user: Option<String>,
    /// The password; `None` means that no AUTH is sent.
    pub password: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Connection settings: how to reach the nodes and authenticate.
#[derive(Clone)]
pub struct Access {
    /// Opens the connections.
    pub connector: Connector,
    /// Whether the nodes are only reachable through `connector`. A client library that opens its own
    /// sockets must then connect through a local TCP relay.
    pub relayed: bool,
    /// The user and password.
    pub credentials: Credentials,
    /// Extra latency that the transport may add to any reply: zero for a local socket, or a few seconds
    /// through an API server. Callers add it to their timeouts.
    pub extra_latency: Duration,
    /// Extra connect timeout for setting up a tunnel. Zero if the connector needs no tunnel.
    pub tunnel_setup: Duration,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            connector: direct_connector(),
            relayed: false,
            credentials: Credentials::default(),
            extra_latency: Duration::ZERO,
            tunnel_setup: Duration::ZERO,
        }
    }
}

impl Access {
    /// Returns settings for nodes that are only reachable through `connector`, without credentials.
    pub fn through(connector: Connector) -> Self {
        Self { connector, relayed: true, ..Self::default() }
    }

    /// Uses a connector that opens port-forwards, which add `extra_latency` to any reply.
    pub fn through_api_server(connector: Connector, extra_latency: Duration) -> Self {
        Self { extra_latency, tunnel_setup: PORT_FORWARD_SETUP, ..Self::through(connector) }
    }

    /// Sets the credentials.
    #[must_use]
    pub fn with_login(self, credentials: Credentials) -> Self {
        Self { credentials, ..self }
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

/// Why a command got no reply. An error reply from the node is a [`Reply::Error`], not a fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// Connection refused: no process listens on the port.
    #[error("connection refused")]
    Refused,
    /// The connection broke.
    #[error("connection closed by peer")]
    Reset,
    /// No reply in time.
    #[error("no reply within {0:?}")]
    Timeout(Duration),
    /// The node rejected the credentials.
    #[error("authentication failed: {0}; check the user and password")]
    Denied(String),
    /// The received bytes are not RESP2.
    #[error("not a Valkey server: it sent {0}")]
    Protocol(String),
    /// Any other I/O error.
    #[error("{0}")]
    Other(String),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind as Kind;
        match error.kind() {
            Kind::ConnectionRefused => Self::Refused,
            Kind::ConnectionReset | Kind::ConnectionAborted | Kind::BrokenPipe | Kind::UnexpectedEof => {
                Self::Reset
            }
            _ => Self::Other(error.to_string()),
        }
    }
}

/// An open, authenticated connection. It cannot be reused after a fault.
pub struct Connection {
    stream: Socket,
    received: Vec<u8>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connection {
    /// Connects and authenticates, within a total of `limit` plus the tunnel setup time.
    ///
    /// # Errors
    /// A [`Fault`]; `Denied` if the node rejects the credentials.
    pub async fn open(access: &Access, addr: SocketAddr, limit: Duration) -> Result<Self, Fault> {
        let limit = limit + access.tunnel_setup;
        timeout(limit, Self::connect(access, addr)).await.unwrap_or(Err(Fault::Timeout(limit)))
    }

    async fn connect(access: &Access, addr: SocketAddr) -> Result<Self, Fault> {
        let stream = (access.connector)(addr).await?;
        let mut this = Self { stream, received: Vec::new() };
        if let Some(password) = &access.credentials.password {
            let user = access.credentials.user.as_deref().unwrap_or("default");
            if let Reply::Error(text) = this.exchange(&["AUTH", user, password]).await? {
                return Err(Fault::Denied(text));
            }
        } else if !access.tunnel_setup.is_zero() {
            // The connector returns before the tunnel has reached the node. Wait for any reply, so that the
            // tunnel's setup does not count against the first command's timeout.
            this.exchange(&["PING"]).await?;
        }
        Ok(this)
    }

    /// Sends one command and waits at most `limit` for its reply.
    ///
    /// # Errors
    /// A [`Fault`] if there is no reply. The command may still have been executed.
    pub async fn call<A: AsRef<str>>(&mut self, args: &[A], limit: Duration) -> Result<Reply, Fault> {
        timeout(limit, self.exchange(args)).await.unwrap_or(Err(Fault::Timeout(limit)))
    }

    /// Sends several commands at once and waits at most `limit` for all replies, which are in the
    /// same order.
    ///
    /// # Errors
    /// A [`Fault`] if a reply is missing.
    pub async fn pipeline(&mut self, commands: &[&[&str]], limit: Duration) -> Result<Vec<Reply>, Fault> {
        let round_trip = async {
            let mut out = Vec::new();
            for command in commands {
                encode_command(command, &mut out);
            }
            self.send(&out).await?;
            let mut replies = Vec::with_capacity(commands.len());
            for _ in commands {
                replies.push(self.read().await?);
            }
            Ok(replies)
        };
        timeout(limit, round_trip).await.unwrap_or(Err(Fault::Timeout(limit)))
    }

    /// Writes and flushes `bytes`. Without the flush, TLS could leave data buffered.
    async fn send(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }

    async fn exchange<A: AsRef<str>>(&mut self, args: &[A]) -> Result<Reply, Fault> {
        let mut out = Vec::with_capacity(64);
        encode_command(args, &mut out);
        self.send(&out).await?;
        self.read().await
    }

    async fn read(&mut self) -> Result<Reply, Fault> {
        loop {
            if let Some((reply, consumed)) = parse_reply(&self.received).map_err(Fault::Protocol)? {
                self.received.drain(..consumed);
                return Ok(reply);
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(Fault::Reset);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncBufReadExt as _;

    use super::*;

    const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 6379);

    /// Returns a connector to a fake node that echoes each command's name. Opening the stream takes
    /// `delay`, and the node starts replying after another `delay`.
    fn echo(delay: Duration) -> Connector {
        Arc::new(move |_| {
            Box::pin(async move {
                tokio::time::sleep(delay).await;
                let (client, server) = tokio::io::duplex(1 << 10);
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    let (read, mut write) = tokio::io::split(server);
                    let mut lines = tokio::io::BufReader::new(read).lines();
                    // Each command is a one-element array, which takes three lines.
                    while let (Ok(Some(_)), Ok(Some(_)), Ok(Some(command))) =
                        (lines.next_line().await, lines.next_line().await, lines.next_line().await)
                    {
                        write.write_all(format!("+{command}\r\n").as_bytes()).await.unwrap();
                    }
                });
                Ok(Box::new(tokio::io::BufStream::new(client)) as Socket)
            })
        })
    }

    #[tokio::test(start_paused = true)]
    async fn command_timeout_excludes_tunnel_setup() {
        let limit = Duration::from_secs(1);
        let slow = Access::through_api_server(echo(5 * limit), limit);
        let mut node = Connection::open(&slow, ADDRESS, limit).await.unwrap();
        assert_eq!(node.call(&["A"], limit).await, Ok(Reply::Simple("A".into())));
        let direct = Connection::open(&Access::through(echo(5 * limit)), ADDRESS, limit).await;
        assert_eq!(direct.unwrap_err(), Fault::Timeout(limit));
    }

    #[tokio::test]
    async fn flushes_buffered_streams() {
        let (access, limit) = (Access::through(echo(Duration::ZERO)), Duration::from_secs(5));
        let mut node = Connection::open(&access, ADDRESS, limit).await.unwrap();
        assert!(matches!(node.call(&["PING"], limit).await, Ok(Reply::Simple(word)) if word == "PING"));
        let replies = node.pipeline(&[&["A"], &["B"]], limit).await.unwrap();
        assert_eq!(replies.len(), 2);
    }
}
