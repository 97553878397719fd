//! Tries the ports, client certificates and passwords that a node may accept while they are being changed.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;

use super::connection::ConnectOptions;
use super::protocol::error::ValkeyError;

/// A connection that authenticates when it is opened.
pub(super) trait Login: Sized + Send {
    /// Makes one attempt, with `access.password` and this TLS configuration.
    fn log_in(
        addr: SocketAddr,
        access: &ConnectOptions,
        tls: Option<&Arc<ClientConfig>>,
    ) -> impl Future<Output = Result<Self, ValkeyError>> + Send;
}

/// Returns the first connection that the node accepts.
///
/// # Errors If every attempt fails, the error from `addr` itself rather than from the alternative TLS port.
pub(super) async fn try_all<C: Login>(addr: SocketAddr, access: &ConnectOptions) -> Result<C, ValkeyError> {
    let (access, candidates) = access.for_address(addr);
    let mut failure = ValkeyError::Refused;
    for candidate in candidates {
        match try_certificates(candidate, &access).await {
            Ok(node) => return Ok(node),
            Err(why) if candidate == addr => failure = why,
            Err(_) => {}
        }
    }
    Err(failure)
}

/// Tries each client certificate. With TLS 1.3, a certificate is rejected after the handshake, which may
/// look like a closed connection.
async fn try_certificates<C: Login>(addr: SocketAddr, access: &ConnectOptions) -> Result<C, ValkeyError> {
    let Some(tls) = &access.tls else { return try_passwords(addr, access, None).await };
    let mut failure = ValkeyError::Reset;
    for config in tls.attempts() {
        match try_passwords(addr, access, Some(config)).await {
            Ok(node) => {
                tls.record_accepted(config);
                return Ok(node);
            }
            Err(ValkeyError::Reset) => {}
            Err(why @ ValkeyError::Auth(_)) => failure = why,
            Err(why) => return Err(why),
        }
    }
    Err(failure)
}

/// Tries both passwords. During a rotation, the node may accept only the previous password.
async fn try_passwords<C: Login>(
    addr: SocketAddr,
    access: &ConnectOptions,
    tls: Option<&Arc<ClientConfig>>,
) -> Result<C, ValkeyError> {
    match (C::log_in(addr, access, tls).await, &access.former) {
        (Err(ValkeyError::Auth(_)), Some(former)) => {
            let access = ConnectOptions { password: Some(former.clone()), ..access.clone() };
            C::log_in(addr, &access, tls).await
        }
        (node, _) => node,
    }
}
