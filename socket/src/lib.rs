//! A plain RESP2 connection, for fences, monitors, address probes, the exporter and transfers.
//!
//! The `fred` client library sends one packet per command, whereas the commands that renew a fence
//! (split-brain protection) must arrive in a single packet. The library also passes each command through a
//! task and two channels, which costs too much CPU at thousands of health checks per second. Finally, it does not expose
//! the raw stream, from which a transfer reads snapshots.

mod blocking;

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use valkey_cluster_core::protocol::error::ValkeyError;
use valkey_cluster_core::protocol::reply::Reply;
use valkey_cluster_core::protocol::resp::{Value, decode};

pub use crate::blocking::{BlockingSocket, SocketHandle};

/// The buffer capacity that is kept after a reply, in bytes. It holds a monitor's `INFO`.
const RETAINED_CAPACITY: usize = 16 << 10;

/// The error message for a malformed reply.
pub const UNEXPECTED_REPLY: &str = "an unexpected reply";

/// A node's reply to one command, or the error that it returned.
pub type Response = Result<Reply, ValkeyError>;

/// A byte stream, with or without TLS.
pub trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

/// An open connection without timeouts.
pub struct Socket {
    stream: Box<dyn Transport>,
    /// Bytes that have been received but not yet parsed.
    buffer: Vec<u8>,
    /// Reading fails once an incomplete reply has this many bytes.
    max_reply_bytes: usize,
}

impl Socket {
    /// Wraps a connected stream.
    pub fn new(stream: impl Transport + 'static, max_reply_bytes: usize) -> Self {
        Self { stream: Box::new(stream), buffer: Vec::new(), max_reply_bytes }
    }

    /// Completes the TLS handshake on a connected stream.
    pub async fn with_tls(
        tcp: TcpStream,
        config: &Arc<ClientConfig>,
        name: ServerName<'static>,
        max_reply_bytes: usize,
    ) -> io::Result<Self> {
        let stream = Box::pin(TlsConnector::from(Arc::clone(config)).connect(name, tcp)).await?;
        Ok(Self::new(stream, max_reply_bytes))
    }

    /// Opens a connection that is reset when dropped. After `ack_timeout`, the kernel stops retransmitting
    /// unacknowledged data and closes the connection (`TCP_USER_TIMEOUT`). Its default is about 15 minutes.
    pub async fn connect(
        addr: SocketAddr,
        tls: Option<&Arc<ClientConfig>>,
        ack_timeout: Option<Duration>,
        max_reply_bytes: usize,
    ) -> io::Result<Self> {
        let tcp = TcpStream::connect(addr).await?;
        tcp.set_nodelay(true)?;
        // A reset leaves no TIME_WAIT entry on the hosts or in conntrack tables.
        tcp.set_zero_linger()?;
        if ack_timeout.is_some() {
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(&tcp).set_tcp_user_timeout(ack_timeout)?;
        }
        match tls {
            None => Ok(Self::new(tcp, max_reply_bytes)),
            Some(config) => Self::with_tls(tcp, config, addr.ip().into(), max_reply_bytes).await,
        }
    }

    /// Sends encoded commands in one write.
    pub async fn send(&mut self, commands: &[u8]) -> io::Result<()> {
        self.stream.write_all(commands).await?;
        self.stream.flush().await
    }

    /// Reads the next response. Cancelling this loses no data.
    ///
    /// # Errors
    /// If the connection closes, or the reply is malformed or too large.
    pub async fn receive(&mut self) -> io::Result<Response> {
        let value = self.next_value().await?.ok_or(ErrorKind::UnexpectedEof)?;
        Ok(to_response(value))
    }

    /// Like [`Self::receive`], but leaves error replies unclassified, and returns `None` at the end of the stream.
    pub async fn next_value(&mut self) -> io::Result<Option<Value>> {
        loop {
            let decoded = decode(&self.buffer).map_err(|_| io::Error::other(UNEXPECTED_REPLY))?;
            if let Some((value, length)) = decoded {
                self.buffer.drain(..length);
                self.buffer.shrink_to(RETAINED_CAPACITY);
                return Ok(Some(value));
            }
            if self.buffer.len() >= self.max_reply_bytes {
                return Err(io::Error::other("the reply is too large"));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                if self.buffer.is_empty() {
                    return Ok(None);
                }
                return Err(io::Error::other("the reply is incomplete"));
            }
        }
    }
}

fn to_response(value: Value) -> Response {
    match value {
        Value::Nil => Ok(Reply::Nil),
        Value::Number(number) => Ok(Reply::Int(number)),
        Value::Text(bytes) => Ok(Reply::from(bytes)),
        Value::List(items) => items.into_iter().map(to_response).collect::<Result<_, _>>().map(Reply::List),
        Value::Error(text) => Err(ValkeyError::from_error_reply(&text)),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    fn pair() -> (Socket, DuplexStream) {
        let (client, server) = duplex(1024);
        (Socket::new(client, 100), server)
    }

    #[tokio::test]
    async fn cancelled_reads_lose_nothing() {
        let (mut socket, mut server) = pair();
        for byte in b"*4\r\n:7\r\n$-1\r\n+OK\r\n$1\r\n\xff\r\n" {
            assert!(socket.receive().now_or_never().is_none());
            server.write_u8(*byte).await.unwrap();
        }
        server.write_all(b"-LOADING wait\r\n").await.unwrap();
        let items = vec![Reply::Int(7), Reply::Nil, Reply::Text("OK".into()), Reply::Bytes(vec![0xff])];
        assert_eq!(socket.receive().await.unwrap(), Ok(Reply::List(items)));
        assert_eq!(socket.receive().await.unwrap(), Err(ValkeyError::Loading));
    }

    #[tokio::test]
    async fn malformed_replies_fail() {
        for reply in ["HTTP/1.1 400\r\n", "$-2\r\n", ":x\r\n", "$5\r\nab", "*9223372036854775807\r\n"] {
            let (mut socket, mut server) = pair();
            server.write_all(reply.as_bytes()).await.unwrap();
            drop(server);
            assert!(socket.receive().await.is_err(), "{reply}");
        }
    }

    #[tokio::test]
    async fn deep_nesting_fails() {
        let (mut socket, _server) = pair();
        socket.buffer = ("*1\r\n".repeat(100_000) + ":1\r\n").into_bytes();
        assert_eq!(socket.receive().await.unwrap_err().to_string(), UNEXPECTED_REPLY);
    }

    #[tokio::test]
    async fn oversized_reply_fails() {
        let (mut socket, mut server) = pair();
        server.write_all(b"$9000000000\r\n").await.unwrap();
        server.write_all(&[0; 100]).await.unwrap();
        assert_eq!(socket.receive().await.unwrap_err().to_string(), "the reply is too large");
    }
}
