//! An authenticated connection for transfers, which adds timeouts and classifies errors as transient or permanent.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, BufRead as _, BufReader, BufWriter, ErrorKind, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::protocol::resp::{self, Value};
use valkey_cluster_core::resources::system_users::{BACKUP_USER, JOURNAL_USER};
use valkey_cluster_socket::{BlockingSocket, SocketHandle};

use crate::error::{Error, Result};
use crate::error_reply::ErrorReply;

/// Connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the TLS handshake, and for authentication.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for all other reads and writes. Loading a large value takes seconds, and a source sends a
/// `PING` every 10 s.
pub(crate) const IO_TIMEOUT: Duration = Duration::from_mins(1);
/// Size of the read buffer, in bytes.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// How many characters of an error reply are shown.
const MAX_ERROR_CHARS: usize = 300;
/// Error codes that are transient, such as those caused by a failover or slot migration.
const TRANSIENT_CODES: [&str; 11] = [
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "READONLY",
    "UNBLOCKED",
    "LOADING",
    "BUSY",
    "NOREPLICAS",
    "NOMASTERLINK",
    "MASTERDOWN",
];

/// How to connect to servers.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The credentials, or `None` for a server without a password.
    pub login: Option<Login>,
    /// The TLS settings, or `None` for plaintext.
    pub tls: Option<Tls>,
}

/// A user and its password, which is never printed.
#[derive(Clone)]
pub struct Login {
    /// The name of the user.
    pub user: String,
    /// The user's password.
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.user)
    }
}

/// The TLS configuration for all nodes of a cluster.
#[derive(Clone, Debug)]
pub struct Tls {
    /// The trusted CAs and the client certificate.
    pub config: Arc<ClientConfig>,
    /// The name that server certificates must match.
    pub name: ServerName<'static>,
}

/// A connection to one server. Its errors name the address.
pub struct Connection {
    address: String,
    stream: Box<BufReader<BlockingSocket>>,
}

impl Connection {
    /// Connects to `HOST:PORT` and logs in.
    pub fn open(address: &str, access: &Access) -> Result<Self> {
        Self::open_with_timeout(address, access, IO_TIMEOUT)
    }

    /// Like [`Connection::open`], with a custom read timeout.
    pub(crate) fn open_with_timeout(address: &str, access: &Access, timeout: Duration) -> Result<Self> {
        let socket = open_socket(address, access.tls.as_ref(), LOGIN_TIMEOUT.min(timeout))
            .map_err(|error| Error::from(error).with_context(address))?;
        let mut this = Self {
            address: address.to_owned(),
            stream: Box::new(BufReader::with_capacity(READ_BUFFER_BYTES, socket)),
        };
        if let Some(Login { user, password }) = &access.login {
            this.send(&["AUTH", user, password])?;
            // Redact the password, because a server that does not know the command echoes its
            // arguments.
            if let Value::Error(message) = this.receive()? {
                return Err(this.refusal(&message.replace(password, "…")));
            }
            // These users run alongside applications, whose connection storms must not evict them. A node that
            // is running a script rejects the command, which is harmless.
            if [BACKUP_USER, JOURNAL_USER].contains(&user.as_str()) {
                this.send(&["CLIENT", "NO-EVICT", "ON"])?;
                this.receive()?;
            }
        }
        this.set_reply_timeout(timeout);
        Ok(this)
    }

    /// Sends a command and returns its reply. An error reply becomes `Err`.
    pub fn call(&mut self, args: &[impl AsRef<[u8]>]) -> Result<Value> {
        self.send(args)?;
        self.expect_reply()
    }

    /// Returns these `INFO` sections. Each is requested separately, as Redis 6 requires.
    pub fn info(&mut self, sections: &[&str]) -> Result<Info> {
        let commands: Vec<[&str; 2]> = sections.iter().map(|section| ["INFO", section]).collect();
        self.send_all(commands.iter().map(<[_; 2]>::as_slice))?;
        let texts = sections.iter().map(|_| Ok(self.expect_reply()?.text())).collect::<Result<String>>()?;
        Ok(Info::parse(&texts)?)
    }

    /// Returns the server's module names, except for the built-in Lua module in Valkey 9.1.
    pub(crate) fn modules(&mut self) -> Result<BTreeSet<String>> {
        Ok(self.info(&["modules"])?.modules().names().map(str::to_owned).collect())
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn send(&mut self, args: &[impl AsRef<[u8]>]) -> Result<()> {
        self.send_all([args])
    }

    /// Sends commands in a pipeline, without copying large arguments.
    pub(crate) fn send_all<'a, W: AsRef<[u8]> + 'a>(
        &mut self,
        commands: impl IntoIterator<Item = &'a [W]>,
    ) -> Result<()> {
        let mut out = BufWriter::new(self.stream.get_mut());
        let written = commands.into_iter().try_for_each(|args| resp::write_command(&mut out, args));
        let written = written.and_then(|()| out.flush());
        // Discard any unsent bytes. Simply dropping the `BufWriter` would try to write them again.
        drop(out.into_parts());
        written.map_err(|error| self.failure(error))
    }

    /// Sends commands that are encoded already.
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        let socket = self.stream.get_mut();
        socket.write_all(bytes).and_then(|()| socket.flush()).map_err(|error| self.failure(error))
    }

    /// Returns the next reply, which may be an error.
    pub(crate) fn receive(&mut self) -> Result<Value> {
        resp::read_value(&mut self.stream).map_err(|error| self.failure(error))
    }

    /// Consumes the next reply if it is a buffered `OK`, and returns whether it was. A restore gets one per key, and
    /// this avoids the allocations in [`Self::receive`].
    pub(crate) fn skip_buffered_ok(&mut self) -> bool {
        const OK: &[u8] = b"+OK\r\n";
        let is_ok = self.stream.buffer().starts_with(OK);
        if is_ok {
            self.stream.consume(OK.len());
        }
        is_ok
    }

    /// Returns the next reply, unless it is an error.
    pub(crate) fn expect_reply(&mut self) -> Result<Value> {
        match self.receive()? {
            Value::Error(message) => Err(self.refusal(&message)),
            value => Ok(value),
        }
    }

    /// Converts an error reply to a transient or permanent error.
    pub(crate) fn refusal(&self, reply: &str) -> Error {
        let server = self.address.clone();
        let message = format!("{server}: {}", reply.chars().take(MAX_ERROR_CHARS).collect::<String>());
        if TRANSIENT_CODES.contains(&reply.split(' ').next().unwrap_or_default()) {
            return Error::Interrupted(message);
        }
        Error::Rejected { reply: ErrorReply::of(reply), server, message }
    }

    /// Adds the server's address to an error.
    pub(crate) fn failure(&self, error: impl Into<Error>) -> Error {
        error.into().with_context(&self.address)
    }

    /// Returns the raw input stream.
    pub(crate) fn stream(&mut self) -> &mut BufReader<BlockingSocket> {
        &mut self.stream
    }

    /// Whether the read buffer holds unread data.
    pub(crate) fn has_buffered_input(&self) -> bool {
        !self.stream.buffer().is_empty()
    }

    /// Waits up to `timeout` for input. Returns `true` if data has arrived or the connection was closed.
    pub(crate) fn wait_for_input(&mut self, timeout: Duration) -> Result<bool> {
        self.set_reply_timeout(timeout);
        let filled = self.stream.fill_buf().map(drop);
        self.set_reply_timeout(IO_TIMEOUT);
        match filled {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::TimedOut => Ok(false),
            Err(error) => Err(self.failure(error)),
        }
    }

    /// Whether data may have been received that [`SocketHandle::wait_for_input`] cannot see.
    pub(crate) fn may_hold_input(&self) -> bool {
        self.has_buffered_input() || self.stream.get_ref().may_hold_input()
    }

    /// Returns a handle that lets another thread wait for input or close the connection.
    pub(crate) fn handle(&self) -> SocketHandle {
        self.stream.get_ref().handle()
    }

    /// Sets the read timeout.
    pub(crate) fn set_reply_timeout(&mut self, timeout: Duration) {
        self.stream.get_mut().set_read_timeout(timeout);
    }
}

fn open_socket(address: &str, tls: Option<&Tls>, read_timeout: Duration) -> io::Result<BlockingSocket> {
    let mut tcp = Err(io::Error::other("the hostname does not resolve to an address"));
    for candidate in address.to_socket_addrs()? {
        tcp = tcp.or_else(|_| TcpStream::connect_timeout(&candidate, CONNECT_TIMEOUT));
    }
    let tcp = tcp?;
    tcp.set_nodelay(true)?;
    BlockingSocket::new(tcp, tls.map(|tls| (&tls.config, tls.name.clone())), read_timeout, IO_TIMEOUT)
}
