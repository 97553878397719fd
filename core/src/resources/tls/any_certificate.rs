//! A TLS client that skips certificate verification. It is for connections whose route already
//! identifies the node: loopback within the Pod, or a port-forward to it.

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, Error};

use crate::protocol::tls_verifier::{CertificateRule, config_with_rule};

/// Returns a client configuration that accepts any server certificate and presents no client
/// certificate.
pub fn config_accepting_any_certificate() -> Result<ClientConfig, Error> {
    Ok(config_with_rule(AnyCertificate)?.with_no_client_auth())
}

#[derive(Debug)]
struct AnyCertificate;

impl CertificateRule for AnyCertificate {
    fn check(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: UnixTime,
    ) -> Result<(), Error> {
        Ok(())
    }
}
