//! The connection that holds one node's [fence](crate::model::fence). A renewal arms the fence on a new connection and
//! kills the old one.
//!
//! This module bypasses the client library, which sends one packet per command. A network partition between two
//! packets would disarm the old fence without arming the new one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use rustls::ClientConfig;
use tokio::time::{Instant, timeout};
use valkey_cluster_socket::Socket;

use crate::model::fence::{Fence, TRIPS_AFTER_MS};
use crate::valkey::connection::{ConnectOptions, NO_EVICT};
use crate::valkey::login::{self, Login};
use crate::valkey::protocol::fence_commands;
use crate::valkey::protocol::guard_commands::Pipeline;
use crate::valkey::protocol::resp::encode;
use crate::valkey::{Tls, ValkeyError};

/// Returns whether a fence may be renewed. Checked immediately before each renewal.
pub type RenewalPermit = Arc<dyn Fn() -> bool + Send + Sync>;

/// Everything needed to renew a fence.
#[derive(Clone)]
pub struct Renewal {
    /// The address of the node.
    pub addr: SocketAddr,
    /// Credentials and TLS settings.
    pub access: ConnectOptions,
    /// The fence to arm.
    pub fence: Fence,
    /// Returns whether this process may still renew the fence.
    pub permit: RenewalPermit,
}

/// Timeout for connecting and authenticating.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout for confirming a renewal. Even without a reply the node may have armed the fence, so the
/// connection must stay open until the fence has tripped.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(2 * TRIPS_AFTER_MS);

/// If the fence was last armed at least this long ago, it may trip before the renewal reaches the node. Such a
/// renewal therefore also sends the commands that reset the fence.
const LATE_RENEWAL_AGE: Duration = Duration::from_millis(TRIPS_AFTER_MS - 500);

/// Maximum reply size in bytes. All expected replies are short lines.
const MAX_REPLY_BYTES: usize = 512;

/// An authenticated connection. Dropping it sends a TCP reset.
struct Session {
    socket: Socket,
    /// The connection's `CLIENT ID`.
    client: u64,
    /// When the connection was opened, which is just before its fence was armed.
    opened_at: Instant,
}

/// One node's fence connection, plus data cached for the next renewal.
#[derive(Default)]
pub(super) struct FenceConnection {
    /// The connection that holds the currently armed fence.
    armed_session: Option<Session>,
    /// The last fence and the encoded commands that arm it. They are cached because building them for a
    /// replica searches for a key name that hashes to a given slot, which takes a millisecond.
    cached_commands: Option<(Fence, Vec<u8>)>,
    /// The TLS configuration, and a copy with session resumption for this node. A full handshake would
    /// block the node's main thread for a millisecond or more.
    tls: Option<(Arc<ClientConfig>, Tls)>,
}

impl FenceConnection {
    /// Arms the fence on a new connection, and disarms it on the old one.
    ///
    /// # Errors
    /// If the node does not confirm in time, or the permit no longer allows renewal.
    pub(super) async fn renew(&mut self, renewal: &Renewal) -> anyhow::Result<()> {
        let tls = renewal.access.tls.as_ref().map(|tls| self.resuming_tls(tls));
        let access = ConnectOptions { tls, ..renewal.access.clone() };
        let mut session = timeout(LOGIN_TIMEOUT, login::try_all::<Session>(renewal.addr, &access)).await??;
        if !(renewal.permit)() {
            bail!("this process may no longer renew it");
        }
        let arm_commands = match self.cached_commands.take() {
            Some((cached, arm_commands)) if cached == renewal.fence => arm_commands,
            _ => encode(fence_commands::arm(&renewal.fence)),
        };
        let disarm_commands = fence_commands::disarm(self.armed_session.as_ref().map(|old| old.client));
        // The old fence may have tripped since the last pass. Reset it now, because the next pass may
        // be seconds away and clients would be blocked until then.
        let is_late =
            self.armed_session.as_ref().is_some_and(|old| old.opened_at.elapsed() >= LATE_RENEWAL_AGE);
        let reset_commands = if is_late { fence_commands::reset(&renewal.fence) } else { Pipeline::new() };
        let mut packet = encode(disarm_commands.iter().chain(&reset_commands));
        packet.extend(&arm_commands);
        self.cached_commands = Some((renewal.fence, arm_commands));
        session.socket.send(&packet).await?;
        let confirmation = timeout(CONFIRMATION_TIMEOUT, session.socket.receive()).await??;
        confirmation?;
        self.armed_session = Some(session);
        Ok(())
    }

    /// Returns the TLS configuration that resumes this node's sessions.
    fn resuming_tls(&mut self, tls: &Tls) -> Tls {
        let config = tls.config();
        self.tls.take_if(|(cached, _)| !Arc::ptr_eq(cached, config));
        let (_, resuming) = self.tls.get_or_insert_with(|| (Arc::clone(config), tls.with_resumption(config)));
        resuming.clone()
    }
}

impl Login for Session {
    /// Authenticates and reads the connection's ID in one round trip.
    async fn log_in(
        addr: SocketAddr,
        access: &ConnectOptions,
        tls: Option<&Arc<ClientConfig>>,
    ) -> Result<Self, ValkeyError> {
        let mut socket = Socket::connect(addr, tls, None, MAX_REPLY_BYTES).await?;
        let opened_at = Instant::now();
        let auth = access.password.as_deref().map(|password| vec!["AUTH", access.user(), password]);
        let no_evict = access.no_evict.then(|| NO_EVICT.to_vec());
        socket.send(&encode(auth.iter().chain(&no_evict).chain([&vec!["CLIENT", "ID"]]))).await?;
        if auth.is_some() {
            socket.receive().await??;
        }
        if no_evict.is_some() {
            // A fence that can be evicted is better than none.
            let _ = socket.receive().await?;
        }
        let client_id = socket.receive().await??.int()?.unsigned_abs();
        Ok(Self { socket, client: client_id, opened_at })
    }
}
