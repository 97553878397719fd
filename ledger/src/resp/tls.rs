//! Layers TLS on top of any connector.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;

use super::connection::{Connector, Socket};

/// Returns a connector that adds TLS to `transport`. The node's certificate must be valid for `name`.
pub fn tls_connector(
    transport: Connector,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Connector {
    let tls = TlsConnector::from(config);
    Arc::new(move |addr| {
        let (transport, tls, name) = (Arc::clone(&transport), tls.clone(), name.clone());
        Box::pin(async move {
            let stream = tls.connect(name, transport(addr).await?).await?;
            Ok(Box::new(stream) as Socket)
        })
    })
}

/// Returns a connector that uses TLS only if the node currently requires it. It probes with a plaintext
/// command, which a TLS listener does not answer.
pub fn plain_or_tls_connector(plain: Connector, tls: Connector) -> Connector {
    Arc::new(move |addr| {
        let (plain, tls) = (Arc::clone(&plain), Arc::clone(&tls));
        Box::pin(async move {
            let mut stream = plain(addr).await?;
            match responds_in_plaintext(&mut stream).await {
                Ok(true) => Ok(stream),
                Ok(false) | Err(_) => tls(addr).await,
            }
        })
    })
}

/// Returns whether the other side replies to a command, even with an error.
async fn responds_in_plaintext(stream: &mut Socket) -> io::Result<bool> {
    stream.write_all(b"PING\r\n").await?;
    if !matches!(stream.read_u8().await?, b'+' | b'-') {
        return Ok(false);
    }
    while stream.read_u8().await? != b'\n' {}
    Ok(true)
}

/// Returns the certificate that a node presents.
///
/// # Errors
/// If the connection fails, or the certificate is not accepted.
pub async fn presented_certificate(
    transport: &Connector,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    addr: SocketAddr,
) -> io::Result<CertificateDer<'static>> {
    let stream = TlsConnector::from(config).connect(name, transport(addr).await?).await?;
    let (_, session) = stream.get_ref();
    let first = session.peer_certificates().and_then(|chain| chain.first());
    first.map(|c| c.clone().into_owned()).ok_or_else(|| io::Error::other("it presented no certificate"))
}
