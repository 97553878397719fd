//! The certificates that the nodes load, and the intermediate states of a certificate rotation.
//!
//! In every state all nodes trust each other. This module handles only hashes; certificates and
//! keys stay in the modules that read and write them.

use std::collections::BTreeSet;

use super::ids::{Fingerprint, Moment};

/// Setting for the CA file path.
pub const CA_FILE: &str = "tls-ca-cert-file";
/// Setting for the certificate path.
pub const CERT_FILE: &str = "tls-cert-file";
/// Setting for the private key path.
pub const KEY_FILE: &str = "tls-key-file";
/// Setting that controls whether clients must present a certificate.
pub const AUTH_CLIENTS: &str = "tls-auth-clients";
/// Setting that selects the certificate field used as the client's username (Valkey 9.0 and later).
pub const AUTH_CLIENTS_USER: &str = "tls-auth-clients-user";
/// Settings that show which certificates a node uses.
pub const SETTINGS: [&str; 5] = [CA_FILE, CERT_FILE, KEY_FILE, AUTH_CLIENTS, AUTH_CLIENTS_USER];

/// Client certificate authentication settings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientCertificates {
    /// Whether and how a certificate authenticates the client as a user.
    pub login: CertificateLogin,
    /// Additional CAs that may sign client certificates.
    pub authorities: Vec<AuthoritySource>,
}

/// The client certificate field that holds the username.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CertificateLogin {
    /// None: clients log in with a password.
    #[default]
    Off,
    /// The common name.
    CommonName,
    /// A URI in the subject alternative names.
    Uri,
}

/// A reference to a CA bundle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthoritySource {
    /// Name of a Secret or `ConfigMap` in the cluster's namespace.
    pub name: String,
    /// Whether `name` refers to a `ConfigMap`.
    pub is_config_map: bool,
    /// The key that holds the certificates.
    pub key: String,
}

/// The CAs that a node trusts and the certificate that it presents.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CertificateSet {
    /// Hashes of the CAs.
    pub authorities: BTreeSet<Fingerprint>,
    /// Hash of the leaf certificate and its chain.
    pub leaf: Fingerprint,
}

/// The certificates in the Secret that the Pods mount.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PublishedCertificates {
    /// The certificates that every node must load.
    pub current: CertificateSet,
    /// The previously published certificates, which some nodes may still use. Their files are kept until no node
    /// uses them.
    pub previous: Option<CertificateSet>,
}

/// The certificates of a cluster with TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificates {
    /// The validated contents of the Secret named in the spec, or a message explaining why it is
    /// unusable.
    pub wanted: Result<CertificateSet, String>,
    /// A message listing the hostnames that the spec requires but the desired certificate does not
    /// cover. The certificate can still be published, but clients cannot be redirected to these
    /// hostnames.
    pub uncovered_names: Option<String>,
    /// Like `uncovered_names`, for the hostnames in `spec.networking.external`.
    pub uncovered_external_names: Option<String>,
    /// The certificates that are published to the nodes; `None` before the first publication.
    pub published: Option<PublishedCertificates>,
    /// Whether the Secret that the Pods mount was deleted or has a label from an earlier release. Either way, it
    /// must be written again with the same certificates.
    pub needs_rewrite: bool,
    /// The earliest expiry time in the published certificate's chain of trust.
    pub expires: Option<Moment>,
    /// Whether the desired certificate is its own CA. Its successor then has the same subject, and Valkey trusts only
    /// the first of two such CAs.
    pub is_self_signed: bool,
}

impl PublishedCertificates {
    /// Returns the next state in the rotation to `wanted` and the reason for it, or `None` if the rotation is done.
    ///
    /// Publish it only once every node uses the current state. Nodes in any two consecutive states accept each
    /// other's certificates, so they can reconnect in any order during the rotation.
    pub fn next_state(&self, wanted: &CertificateSet) -> Option<(PublishedCertificates, &'static str)> {
        let current = &self.current;
        let state_with = |authorities: &BTreeSet<Fingerprint>, leaf: &Fingerprint| PublishedCertificates {
            current: CertificateSet { authorities: authorities.clone(), leaf: leaf.clone() },
            previous: Some(current.clone()),
        };
        if !current.authorities.is_superset(&wanted.authorities) {
            let both: BTreeSet<Fingerprint> =
                current.authorities.union(&wanted.authorities).cloned().collect();
            return Some((
                state_with(&both, &current.leaf),
                "nodes must trust the new CA before its certificate is used",
            ));
        }
        if current.leaf != wanted.leaf {
            return Some((
                state_with(&current.authorities, &wanted.leaf),
                "every node trusts the CA of the new certificate",
            ));
        }
        if current.authorities != wanted.authorities {
            return Some((
                state_with(&wanted.authorities, &current.leaf),
                "the old CA is no longer needed by any node",
            ));
        }
        let final_state = PublishedCertificates { current: current.clone(), previous: None };
        self.previous.is_some().then_some((final_state, "the previous files are no longer used by any node"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate_set(authorities: &[&str], leaf: &str) -> CertificateSet {
        CertificateSet {
            authorities: authorities.iter().map(|a| Fingerprint::from(*a)).collect(),
            leaf: leaf.into(),
        }
    }

    /// Returns every state in the rotation, excluding the initial state.
    fn transition(from: CertificateSet, to: &CertificateSet) -> Vec<CertificateSet> {
        let mut state = PublishedCertificates { current: from, previous: None };
        let mut states = Vec::new();
        while let Some((next, _)) = state.next_state(to) {
            states.push(next.current.clone());
            state = next;
            assert!(states.len() < 9, "{states:?}");
        }
        assert_eq!(state.previous, None, "unused certificates should be removed");
        states.dedup();
        states
    }

    #[test]
    fn leaf_rotation_takes_one_step() {
        assert_eq!(
            transition(certificate_set(&["a"], "l"), &certificate_set(&["a"], "m")),
            [certificate_set(&["a"], "m")]
        );
        assert_eq!(transition(certificate_set(&["a"], "l"), &certificate_set(&["a"], "l")), []);
    }

    #[test]
    fn ca_rotation_trusts_new_ca_first() {
        let states = transition(certificate_set(&["a"], "l"), &certificate_set(&["b"], "m"));
        assert_eq!(
            states,
            [
                certificate_set(&["a", "b"], "l"),
                certificate_set(&["a", "b"], "m"),
                certificate_set(&["b"], "m")
            ]
        );
    }

    #[test]
    fn retargeting_mid_rotation_preserves_trust() {
        let state = PublishedCertificates {
            current: certificate_set(&["a", "b"], "m"),
            previous: Some(certificate_set(&["a", "b"], "l")),
        };
        let (next, _) = state.next_state(&certificate_set(&["c"], "n")).unwrap();
        assert_eq!(next.current, certificate_set(&["a", "b", "c"], "m"));
    }
}
