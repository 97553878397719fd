//! The certificates that the nodes load, and the intermediate states of a change of certificates.
//!
//! In every state all nodes trust each other. This module handles only hashes; certificates and
//! keys stay in the modules that read and write them.

use std::collections::BTreeSet;

use super::ids::{Fingerprint, Moment};

/// Setting with the path of the CA file.
pub const CA_FILE: &str = "tls-ca-cert-file";
/// Setting with the path of the certificate.
pub const CERT_FILE: &str = "tls-cert-file";
/// Setting with the path of the private key.
pub const KEY_FILE: &str = "tls-key-file";
/// Setting that defines whether clients have to present a certificate.
pub const AUTH_CLIENTS: &str = "tls-auth-clients";
/// Setting that defines which part of its certificate logs a client in (Valkey 9.0 and later).
pub const AUTH_CLIENTS_USER: &str = "tls-auth-clients-user";
/// Settings that show which certificates a node uses.
pub const SETTINGS: [&str; 5] = [CA_FILE, CERT_FILE, KEY_FILE, AUTH_CLIENTS, AUTH_CLIENTS_USER];

/// What client certificates are good for, besides a connection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientCertificates {
    /// Whether a certificate logs its client in.
    pub login: CertificateLogin,
    /// Further CAs that may sign client certificates.
    pub authorities: Vec<AuthoritySource>,
}

/// Which part of a client certificate names the user that it logs in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CertificateLogin {
    /// None: clients log in with a password.
    #[default]
    Off,
    /// The common name.
    CommonName,
    /// A URI of the subject alternative names.
    Uri,
}

/// Where the certificates of CAs are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthoritySource {
    /// Name of a Secret or of a `ConfigMap` in the namespace of the cluster.
    pub name: String,
    /// Whether it is a `ConfigMap`.
    pub is_config_map: bool,
    /// Key with the certificates.
    pub key: String,
}

/// The CAs that a node trusts and the certificate that it presents.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CertificateSet {
    /// Hashes of the CAs.
    pub authorities: BTreeSet<Fingerprint>,
    /// Hash of the certificate with its chain.
    pub leaf: Fingerprint,
}

/// The certificates in the Secret that the Pods mount.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PublishedCertificates {
    /// The certificates that every node has to load.
    pub current: CertificateSet,
    /// The certificates that some node may still use. Their files are kept until no node uses them.
    pub previous: Option<CertificateSet>,
}

/// The certificates of a cluster with TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificates {
    /// The content of the Secret that the spec names, validated; or why it cannot be used, as a
    /// sentence.
    pub wanted: Result<CertificateSet, String>,
    /// Which host names the wanted certificate lacks although the spec asks for them, as a
    /// sentence. It can be published, but clients cannot be referred to these names.
    pub without_names: Option<String>,
    /// The same for the names of `spec.networking.external`.
    pub without_external_names: Option<String>,
    /// The certificates that are published to the nodes; `None` before the first publication.
    pub published: Option<PublishedCertificates>,
    /// Whether the Secret that the Pods mount has to be written again with the same content: it was
    /// deleted, or it has a label of an earlier release.
    pub missing: bool,
    /// When the first certificate expires: the published one, or one that it is verified with.
    pub expires: Option<Moment>,
}

impl PublishedCertificates {
    /// Returns the next state on the way to the wanted certificates, and the reason.
    ///
    /// Publish it only when every node uses the present state. Any two consecutive states trust
    /// each other, so nodes can reconnect in any order during the change.
    pub fn next_state(&self, wanted: &CertificateSet) -> Option<(PublishedCertificates, &'static str)> {
        let now = &self.current;
        let step = |authorities: &BTreeSet<Fingerprint>, leaf: &Fingerprint| PublishedCertificates {
            current: CertificateSet { authorities: authorities.clone(), leaf: leaf.clone() },
            previous: Some(now.clone()),
        };
        if !now.authorities.is_superset(&wanted.authorities) {
            let both: BTreeSet<Fingerprint> = now.authorities.union(&wanted.authorities).cloned().collect();
            return Some((
                step(&both, &now.leaf),
                "nodes must trust the new CA before its certificate is used",
            ));
        }
        if now.leaf != wanted.leaf {
            return Some((
                step(&now.authorities, &wanted.leaf),
                "every node trusts the CA of the new certificate",
            ));
        }
        if now.authorities != wanted.authorities {
            return Some((
                step(&wanted.authorities, &now.leaf),
                "the old CA is no longer needed by any node",
            ));
        }
        let done = PublishedCertificates { current: now.clone(), previous: None };
        self.previous.is_some().then_some((done, "the previous files are no longer used by any node"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trust(authorities: &[&str], leaf: &str) -> CertificateSet {
        CertificateSet {
            authorities: authorities.iter().map(|a| Fingerprint::from(*a)).collect(),
            leaf: leaf.into(),
        }
    }

    /// Returns all states between two sets of certificates, without the first one.
    fn transition(from: CertificateSet, to: &CertificateSet) -> Vec<CertificateSet> {
        let mut given = PublishedCertificates { current: from, previous: None };
        let mut states = Vec::new();
        while let Some((next, _)) = given.next_state(to) {
            states.push(next.current.clone());
            given = next;
            assert!(states.len() < 9, "{states:?}");
        }
        assert_eq!(given.previous, None, "unused certificates are removed");
        states.dedup();
        states
    }

    #[test]
    fn another_certificate_of_the_same_ca_is_one_step() {
        assert_eq!(transition(trust(&["a"], "l"), &trust(&["a"], "m")), [trust(&["a"], "m")]);
        assert_eq!(transition(trust(&["a"], "l"), &trust(&["a"], "l")), []);
    }

    #[test]
    fn another_ca_is_trusted_first_and_the_old_one_goes_last() {
        let states = transition(trust(&["a"], "l"), &trust(&["b"], "m"));
        assert_eq!(states, [trust(&["a", "b"], "l"), trust(&["a", "b"], "m"), trust(&["b"], "m")]);
    }

    #[test]
    fn a_new_target_during_a_transition_never_breaks_trust() {
        let given = PublishedCertificates {
            current: trust(&["a", "b"], "m"),
            previous: Some(trust(&["a", "b"], "l")),
        };
        let (next, _) = given.next_state(&trust(&["c"], "n")).unwrap();
        assert_eq!(next.current, trust(&["a", "b", "c"], "m"));
    }
}
