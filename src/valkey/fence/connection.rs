//! The connection on which a fence's commands wait.
//!
//! It bypasses the client library, which sends one packet per command. A network partition between
//! two packets would disarm the old fence without arming the new one.

use std::io::{Error, ErrorKind, Result, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::model::fence::{CLOSES_AFTER_MS, Fence};
use crate::valkey::Tls;
use crate::valkey::connection::ConnectOptions;
use crate::valkey::protocol::fence_commands;
use crate::valkey::protocol::guard_commands::Burst;

/// Whether a fence may be renewed now. It is asked right before each renewal.
pub type Permit = Arc<dyn Fn() -> bool + Send + Sync>;

/// A fence that is to be renewed.
#[derive(Clone)]
pub struct Renewal {
    /// The address of the node.
    pub addr: SocketAddr,
    /// The credentials and the encryption.
    pub access: ConnectOptions,
    /// The fence.
    pub fence: Fence,
    /// See [`Permit`].
    pub permit: Permit,
}

/// Time limit for connecting and logging in.
const LOGIN: Duration = Duration::from_secs(2);

/// Time limit for the reply to a renewal. The node may have executed it, so the connection must stay
/// open until the fence has closed.
const CONFIRMATION: Duration = Duration::from_millis(2 * CLOSES_AFTER_MS);

/// Age from which a fence may close before a renewal arrives.
const LATE: Duration = Duration::from_millis(CLOSES_AFTER_MS - 500);

/// The longest reply that is read, in bytes. All expected ones are short lines.
const LONGEST_REPLY: u64 = 512;

/// Bytes that each connection buffers.
const READ_BUFFER: usize = 128;

/// Sessions that are kept for one node. It sends two tickets for each connection.
const SESSIONS: usize = 32;

trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

/// A connection that has logged in. Dropping it resets the connection.
struct Session {
    stream: BufReader<Box<dyn Transport>>,
    /// Its id on the node.
    client: u64,
    opened_at: Instant,
}

/// The fence of one node, with what its next renewal can use again.
#[derive(Default)]
pub(super) struct FenceConnection {
    armed: Option<Session>,
    /// The last fence with its encoded commands. Finding the key for a replica takes a millisecond.
    commands: Option<(Fence, Vec<u8>)>,
    /// The TLS configuration, and a copy that resumes the sessions of this node. A full
    /// handshake would take its main thread a millisecond or more.
    tls: Option<(Arc<ClientConfig>, Arc<ClientConfig>)>,
}

impl FenceConnection {
    /// Arms the fence on a new connection, and disarms it on the old one.
    ///
    /// # Errors
    /// If the node does not confirm that in time, or the permit has ended meanwhile.
    pub(super) async fn renew(&mut self, renewal: &Renewal) -> Result<()> {
        let mut session = timeout(LOGIN, self.open(renewal.addr, &renewal.access)).await??;
        if !(renewal.permit)() {
            return Err(Error::other("this process may no longer renew it"));
        }
        let arm = match self.commands.take() {
            Some((cached, arm)) if cached == renewal.fence => arm,
            _ => encode(&fence_commands::arm(&renewal.fence))?,
        };
        let disarm = fence_commands::disarm(self.armed.as_ref().map(|old| old.client));
        // The old fence may have closed since the pass that ordered this one. Clients must not wait for
        // the next pass, which may take seconds.
        let is_late = self.armed.as_ref().is_some_and(|old| old.opened_at.elapsed() >= LATE);
        let open = if is_late { fence_commands::open(&renewal.fence) } else { Burst::new() };
        let mut packet = encode(disarm.iter().chain(&open))?;
        packet.extend(&arm);
        self.commands = Some((renewal.fence, arm));
        session.send(&packet).await?;
        timeout(CONFIRMATION, session.reply()).await??;
        self.armed = Some(session);
        Ok(())
    }

    async fn open(&mut self, addr: SocketAddr, access: &ConnectOptions) -> Result<Session> {
        let (access, addresses) = access.towards(addr);
        let mut failure = Error::from(ErrorKind::NotFound);
        for addr in addresses {
            match self.connect(addr, access.tls.as_ref()).await {
                Ok(stream) => return Session::log_in(stream, &access).await,
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn connect(&mut self, addr: SocketAddr, tls: Option<&Tls>) -> Result<Box<dyn Transport>> {
        let socket = TcpStream::connect(addr).await?;
        socket.set_nodelay(true)?;
        // A reset leaves no entry in TIME_WAIT, neither on the hosts nor in a table of connections.
        socket.set_zero_linger()?;
        let Some(tls) = tls.map(Tls::config) else { return Ok(Box::new(socket)) };
        if let Some((cached, _)) = &self.tls
            && !Arc::ptr_eq(cached, tls)
        {
            self.tls = None;
        }
        let (_, config) = self.tls.get_or_insert_with(|| {
            let mut config = ClientConfig::clone(tls);
            config.resumption = Resumption::in_memory_sessions(SESSIONS);
            (Arc::clone(tls), Arc::new(config))
        });
        let connector = TlsConnector::from(Arc::clone(config));
        Ok(Box::new(connector.connect(ServerName::from(addr.ip()), socket).await?))
    }
}

impl Session {
    /// Logs in with the current or the previous password.
    async fn log_in(stream: Box<dyn Transport>, access: &ConnectOptions) -> Result<Self> {
        let mut session = Self {
            stream: BufReader::with_capacity(READ_BUFFER, stream),
            client: 0,
            opened_at: Instant::now(),
        };
        let mut login = session.identify(access.user(), access.password.as_deref()).await;
        if login.is_err() && access.former.is_some() {
            login = session.identify(access.user(), access.former.as_deref()).await;
        }
        session.client = login?;
        Ok(session)
    }

    /// Authenticates and returns the connection's ID, in one round trip.
    async fn identify(&mut self, user: &str, password: Option<&str>) -> Result<u64> {
        let auth = password.map(|password| vec!["AUTH", user, password]);
        self.send(&encode(auth.iter().chain([&vec!["CLIENT", "ID"]]))?).await?;
        let login = if auth.is_some() { self.reply().await.map(drop) } else { Ok(()) };
        // Read even after a wrong password, so that the next attempt gets its own replies.
        let id = self.reply().await;
        login?;
        id?.parse().map_err(Error::other)
    }

    /// Sends encoded commands in one write, which is smaller than any packet.
    async fn send(&mut self, commands: &[u8]) -> Result<()> {
        self.stream.write_all(commands).await?;
        self.stream.flush().await
    }

    /// Reads a status or a number.
    async fn reply(&mut self) -> Result<String> {
        let mut line = String::new();
        (&mut self.stream).take(LONGEST_REPLY).read_line(&mut line).await?;
        match line.trim_end().strip_prefix(['+', ':']) {
            Some(value) => Ok(value.to_owned()),
            None => Err(Error::other(format!("unexpected reply {line:?}"))),
        }
    }
}

/// Encodes commands in RESP.
fn encode<'a, W: AsRef<str> + 'a>(commands: impl IntoIterator<Item = &'a Vec<W>>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for words in commands {
        write!(bytes, "*{}\r\n", words.len())?;
        for word in words.iter().map(AsRef::as_ref) {
            write!(bytes, "${}\r\n{word}\r\n", word.len())?;
        }
    }
    Ok(bytes)
}
