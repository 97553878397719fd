//! A plain RESP2 connection, for the fences, monitors and address probes that run continuously for every node.
//!
//! fred sends one packet per command, whereas a fence needs its commands in a single packet. It also passes each command
//! through a task and two channels, which costs too much CPU at thousands of health checks per second.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;

/// The buffer capacity that is kept after a reply, in bytes. It holds a monitor's `INFO`.
const KEPT_CAPACITY: usize = 16 << 10;

/// A node's reply to one command, or the error that it returned.
pub(super) type Response = Result<Reply, ValkeyError>;

trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

/// An open connection without timeouts. Dropping it resets the connection.
pub(super) struct Socket {
    stream: Box<dyn Transport>,
    /// Bytes that have been received but not yet parsed.
    buffer: Vec<u8>,
    /// Reading fails once an incomplete reply has this many bytes.
    largest_reply: usize,
}

impl Socket {
    /// Connects and completes the TLS handshake. After `ack_timeout`, the kernel stops retransmitting
    /// unacknowledged data and closes the connection (`TCP_USER_TIMEOUT`). Its default is about 15 minutes.
    pub(super) async fn connect(
        addr: SocketAddr,
        tls: Option<&Arc<ClientConfig>>,
        ack_timeout: Option<Duration>,
        largest_reply: usize,
    ) -> io::Result<Self> {
        let tcp = TcpStream::connect(addr).await?;
        tcp.set_nodelay(true)?;
        // A reset leaves no TIME_WAIT entry on the hosts or in conntrack tables.
        tcp.set_zero_linger()?;
        if ack_timeout.is_some() {
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(&tcp).set_tcp_user_timeout(ack_timeout)?;
        }
        let stream: Box<dyn Transport> = match tls {
            None => Box::new(tcp),
            Some(config) => {
                let connector = TlsConnector::from(Arc::clone(config));
                Box::new(Box::pin(connector.connect(ServerName::from(addr.ip()), tcp)).await?)
            }
        };
        Ok(Self { stream, buffer: Vec::new(), largest_reply })
    }

    /// Sends [encoded](encode) commands in one write.
    pub(super) async fn send(&mut self, commands: &[u8]) -> io::Result<()> {
        self.stream.write_all(commands).await?;
        self.stream.flush().await
    }

    /// Reads the next response. Cancelling this loses no data.
    ///
    /// # Errors
    /// If the connection closes, or the reply is malformed or too large.
    pub(super) async fn receive(&mut self) -> io::Result<Response> {
        loop {
            if let Some((frame, length)) = decode(&self.buffer).map_err(io::Error::other)? {
                self.buffer.drain(..length);
                self.buffer.shrink_to(KEPT_CAPACITY);
                return Ok(from_frame(frame));
            }
            if self.buffer.len() >= self.largest_reply {
                return Err(io::Error::other("the reply is too large"));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Encodes commands in RESP.
pub(super) fn encode<W: AsRef<[u8]>>(commands: impl IntoIterator<Item = impl AsRef<[W]>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands {
        let words = command.as_ref();
        bytes.extend(format!("*{}\r\n", words.len()).as_bytes());
        for word in words.iter().map(AsRef::as_ref) {
            bytes.extend(format!("${}\r\n", word.len()).as_bytes());
            bytes.extend(word);
            bytes.extend(b"\r\n");
        }
    }
    bytes
}

fn from_frame(frame: OwnedFrame) -> Response {
    match frame {
        OwnedFrame::Null => Ok(Reply::Nil),
        OwnedFrame::Integer(number) => Ok(Reply::Int(number)),
        OwnedFrame::SimpleString(bytes) | OwnedFrame::BulkString(bytes) => Ok(Reply::from(bytes)),
        OwnedFrame::Array(items) => {
            items.into_iter().map(from_frame).collect::<Result<_, _>>().map(Reply::List)
        }
        OwnedFrame::Error(text) => Err(ValkeyError::from_answer(&text)),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    fn pair() -> (Socket, DuplexStream) {
        let (client, server) = duplex(1024);
        (Socket { stream: Box::new(client), buffer: Vec::new(), largest_reply: 100 }, server)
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

    #[test]
    fn deep_nesting_fits_the_stack() {
        let parse = || {
            let (mut socket, _server) = pair();
            socket.buffer = ("*1\r\n".repeat(100_000) + ":1\r\n").into_bytes();
            socket.receive().now_or_never().unwrap().is_ok()
        };
        let thread = std::thread::Builder::new().stack_size(crate::valkey::STACK).spawn(parse).unwrap();
        assert!(thread.join().unwrap());
    }

    #[tokio::test]
    async fn oversized_reply_fails() {
        let (mut socket, mut server) = pair();
        server.write_all(b"$9000000000\r\n").await.unwrap();
        server.write_all(&[0; 100]).await.unwrap();
        assert_eq!(socket.receive().await.unwrap_err().to_string(), "the reply is too large");
    }
}
