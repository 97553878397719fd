//! The connection on which a fence's commands wait.
//!
//! It bypasses the client library, which sends one packet per command. A network partition between
//! two packets would disarm the old fence without arming the new one.

use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::client::Resumption;
use tokio::time::{Instant, timeout};

use crate::model::fence::{CLOSES_AFTER_MS, Fence};
use crate::valkey::Tls;
use crate::valkey::connection::ConnectOptions;
use crate::valkey::protocol::fence_commands;
use crate::valkey::protocol::guard_commands::Burst;
use crate::valkey::protocol::reply::Reply;
use crate::valkey::socket::{Socket, encode};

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
const LONGEST_REPLY: usize = 512;

/// Sessions that are kept for one node. It sends two tickets for each connection.
const SESSIONS: usize = 32;

/// A connection that has logged in. Dropping it resets the connection.
struct Session {
    socket: Socket,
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
            _ => encode(fence_commands::arm(&renewal.fence)),
        };
        let disarm = fence_commands::disarm(self.armed.as_ref().map(|old| old.client));
        // The old fence may have closed since the pass that ordered this one. Clients must not wait for
        // the next pass, which may take seconds.
        let is_late = self.armed.as_ref().is_some_and(|old| old.opened_at.elapsed() >= LATE);
        let open = if is_late { fence_commands::open(&renewal.fence) } else { Burst::new() };
        let mut packet = encode(disarm.iter().chain(&open));
        packet.extend(&arm);
        self.commands = Some((renewal.fence, arm));
        session.socket.send(&packet).await?;
        timeout(CONFIRMATION, session.reply()).await??;
        self.armed = Some(session);
        Ok(())
    }

    async fn open(&mut self, addr: SocketAddr, access: &ConnectOptions) -> Result<Session> {
        let (access, addresses) = access.towards(addr);
        let tls = access.tls.as_ref().map(|tls| self.resuming_config(tls));
        let mut failure = Error::from(ErrorKind::NotFound);
        for addr in addresses {
            match Socket::connect(addr, tls, None, LONGEST_REPLY).await {
                Ok(socket) => return Session::log_in(socket, &access).await,
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Returns the TLS configuration that resumes this node's sessions.
    fn resuming_config(&mut self, tls: &Tls) -> &Arc<ClientConfig> {
        let tls = tls.config();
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
        config
    }
}

impl Session {
    /// Logs in with the current or the previous password.
    async fn log_in(socket: Socket, access: &ConnectOptions) -> Result<Self> {
        let mut session = Self { socket, client: 0, opened_at: Instant::now() };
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
        self.socket.send(&encode(auth.iter().chain([&vec!["CLIENT", "ID"]]))).await?;
        let login = if auth.is_some() { self.reply().await.map(drop) } else { Ok(()) };
        // Read even after a wrong password, so that the next attempt gets its own replies.
        let id = self.reply().await;
        login?;
        id?.int().map(i64::unsigned_abs).map_err(Error::other)
    }

    async fn reply(&mut self) -> Result<Reply> {
        self.socket.receive().await?.map_err(Error::other)
    }
}
