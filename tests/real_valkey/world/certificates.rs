//! Issues test certificates on demand. Scripts refer to CAs and leaf certificates by letter, and each
//! (leaf, CA) pair gets its own certificate.

use std::collections::BTreeMap;
use std::time::SystemTime;

use certificates::{Ca, request};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use valkey_cluster_operator::valkey::Tls;

/// The name of the Secret in the spec.
pub(crate) const SECRET: &str = "certs";
/// A DNS name of the Service.
const DNS_NAME: &str = "valkey-c.ns.svc";

/// All CAs and certificates issued so far.
#[derive(Default)]
pub(crate) struct Issued {
    authorities: BTreeMap<String, Ca>,
    /// Leaf certificates, keyed by (leaf name, CA name).
    leaves: BTreeMap<(String, String), certificates::Issued>,
}

impl Issued {
    /// Returns a cert-manager-style Secret with a certificate signed by the first CA, and a bundle of
    /// all the CAs. If `authorities` is empty, the Secret is deliberately invalid.
    pub(crate) fn secret(&mut self, leaf: &str, authorities: &[String]) -> Secret {
        let mut data: BTreeMap<&str, String> =
            ["tls.crt", "tls.key", "ca.crt"].map(|k| (k, "spoilt".into())).into();
        if let Some(first) = authorities.first() {
            let leaf = self.leaf(leaf, first);
            data = [("tls.crt", leaf.pem.clone()), ("tls.key", leaf.key.clone())].into();
            let bundle = authorities.iter().map(|ca| self.authority(ca).pem.clone()).collect();
            data.insert("ca.crt", bundle);
        }
        let mut secret = Secret::default();
        (secret.metadata.name, secret.metadata.namespace) =
            (Some(SECRET.into()), Some(super::NAMESPACE.into()));
        let bytes = |(key, text): (&str, String)| (key.to_owned(), ByteString(text.into_bytes()));
        secret.data = Some(data.into_iter().map(bytes).collect());
        secret
    }

    /// Issues a certificate that expires at this time.
    pub(crate) fn issue_until(&mut self, leaf: &str, authority: &str, expires_at: SystemTime) {
        let mut request = request(leaf, &[DNS_NAME.to_owned()]).unwrap();
        request.not_after = expires_at.into();
        let issued = self.authority(authority).issue(&request).unwrap();
        self.leaves.insert((leaf.to_owned(), authority.to_owned()), issued);
    }

    fn authority(&mut self, name: &str) -> &Ca {
        self.authorities.entry(name.to_owned()).or_insert_with(|| Ca::new(name).unwrap())
    }

    fn leaf(&mut self, leaf: &str, authority: &str) -> &certificates::Issued {
        let ca = self.authorities.entry(authority.to_owned()).or_insert_with(|| Ca::new(authority).unwrap());
        let request = || request(leaf, &[DNS_NAME.to_owned()]).unwrap();
        let name = (leaf.to_owned(), authority.to_owned());
        self.leaves.entry(name).or_insert_with(|| ca.issue(&request()).unwrap())
    }

    /// Returns client TLS settings that trust every certificate issued so far, or `None` if there are
    /// none.
    pub(crate) fn client(&self) -> Option<Tls> {
        let der = |pem: &String| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let authorities: Vec<_> = self.authorities.values().map(|ca| der(&ca.pem)).collect();
        let leaves: Vec<_> = self.leaves.values().map(|leaf| der(&leaf.pem)).collect();
        let client_cert = self.leaves.values().next_back()?;
        let key = PrivateKeyDer::from_pem_slice(client_cert.key.as_bytes()).unwrap();
        Tls::new(&authorities, &leaves, &[DNS_NAME.to_owned()], (&[der(&client_cert.pem)], &key)).ok()
    }
}
