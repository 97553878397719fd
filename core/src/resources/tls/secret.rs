//! Builds and parses the certificate Secret that Pods mount, and the settings that point to its files.
//!
//! File names are content hashes, so a node's settings show which certificate it is using. Valkey keeps
//! its previous certificate if a file is missing or mismatched (verified on 8.0.1 and 9.1.2). The
//! kubelet can take up to a minute to sync new files.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use sha2::{Digest, Sha256};

use super::certificates::CertificateStore;
use crate::model::certificates::{CA_FILE, CERT_FILE, CertificateLogin, KEY_FILE};
use crate::model::{CertificateSet, ClientAuth, Desired, Fingerprint, PublishedCertificates};
use crate::resources::labels::{CLUSTER_UID, certificates_name, metadata_without_owner};
use crate::resources::revision::to_hex;

/// Directory where the Secret is mounted.
pub const DIR: &str = "/etc/valkey-certificates";
/// Configuration file that points a starting node to the current certificates.
pub const CONF: &str = "tls.conf";

/// Returns the settings that point a node to these certificates.
pub fn certificate_settings(cert_set: &CertificateSet) -> BTreeMap<String, String> {
    let path = |file: String| format!("{DIR}/{file}");
    BTreeMap::from([
        (CA_FILE.to_owned(), path(ca_file(cert_set))),
        (CERT_FILE.to_owned(), path(format!("{}.crt", cert_set.leaf))),
        (KEY_FILE.to_owned(), path(format!("{}.key", cert_set.leaf))),
    ])
}

/// Returns the value for Valkey's `tls-auth-clients` setting.
pub fn auth_clients(auth: ClientAuth) -> &'static str {
    match auth {
        ClientAuth::Optional => "optional",
        ClientAuth::Required => "yes",
        ClientAuth::Disabled => "no",
    }
}

/// Returns the value for Valkey's `tls-auth-clients-user` setting.
pub fn auth_clients_user(login: CertificateLogin) -> &'static str {
    match login {
        CertificateLogin::Off => "off",
        CertificateLogin::CommonName => "CN",
        CertificateLogin::Uri => "URI",
    }
}

/// Returns the file name of the CA bundle, which is derived from the fingerprints of its CAs.
fn ca_file(cert_set: &CertificateSet) -> String {
    let fingerprints: Vec<&str> = cert_set.authorities.iter().map(Fingerprint::as_str).collect();
    let hash = to_hex(&Sha256::digest(fingerprints.concat().as_bytes()));
    format!("ca-{}.crt", hash.get(..24).unwrap_or_default())
}

/// Returns a short hash that identifies these certificates.
pub fn short_fingerprint(cert_set: &CertificateSet) -> Fingerprint {
    let fingerprints: Vec<&str> =
        cert_set.authorities.iter().chain([&cert_set.leaf]).map(Fingerprint::as_str).collect();
    Fingerprint::new(to_hex(&Sha256::digest(fingerprints.concat().as_bytes())).get(..12).unwrap_or_default())
}

/// Builds the Secret that Pods mount, or returns `None` if `store` lacks a certificate. Like the
/// password Secret, it has no owner, because the operator needs it until the last Pod is gone.
pub fn build_certificate_secret(
    desired: &Desired,
    store: &CertificateStore,
    published: &PublishedCertificates,
) -> Option<Secret> {
    let mut data = BTreeMap::new();
    for cert_set in published.previous.iter().chain([&published.current]) {
        let (chain, key) = store.chain_and_key(&cert_set.leaf)?;
        data.insert(ca_file(cert_set), store.bundle(&cert_set.authorities)?);
        data.insert(format!("{}.crt", cert_set.leaf), chain.to_owned());
        data.insert(format!("{}.key", cert_set.leaf), key.to_owned());
    }
    let lines =
        certificate_settings(&published.current).into_iter().map(|(key, value)| format!("{key} {value}\n"));
    data.insert(CONF.to_owned(), lines.collect());
    let annotations = BTreeMap::from([(CLUSTER_UID.to_owned(), desired.key.uid.clone())]);
    Some(Secret {
        metadata: ObjectMeta {
            annotations: Some(annotations),
            ..metadata_without_owner(desired, certificates_name(&desired.key.name))
        },
        type_: Some("Opaque".to_owned()),
        data: Some(data.into_iter().map(|(k, text)| (k, ByteString(text.into_bytes()))).collect()),
        ..Default::default()
    })
}

/// Returns the certificates that were published to the Pods, by parsing a Secret built by
/// [`build_certificate_secret`].
///
/// # Errors
/// Returns a user-facing message if the Secret was modified and cannot be parsed.
pub fn read_published(secret: &Secret) -> Result<(CertificateStore, PublishedCertificates), String> {
    let name = secret.metadata.name.as_deref().unwrap_or_default();
    parse_files(secret).map_err(|error| {
        format!(
            "the operator-managed Secret {name} was modified ({error}); delete it so that the operator \
             recreates it"
        )
    })
}

fn parse_files(secret: &Secret) -> Result<(CertificateStore, PublishedCertificates), String> {
    let empty = BTreeMap::new();
    let data = secret.data.as_ref().unwrap_or(&empty);
    let conf = file_text(data, CONF)?;
    let (ca, cert) = (file_named_by(&conf, CA_FILE)?, file_named_by(&conf, CERT_FILE)?);
    let mut store = CertificateStore::default();
    let mut ca_bundles = BTreeMap::new();
    for file in data.keys().filter(|f| f.starts_with("ca-")) {
        ca_bundles.insert(file.clone(), store.add_authorities(&file_text(data, file)?)?);
    }
    let mut leaves = BTreeMap::new();
    // Every `.crt` file that is not a CA bundle is a leaf certificate.
    let leaf = |file: &&String| file.strip_suffix(".crt").is_some_and(|name| !name.starts_with("ca-"));
    for file in data.keys().filter(leaf) {
        let key = file_text(data, &file.replace(".crt", ".key"))?;
        leaves.insert(file.clone(), store.add_leaf(&file_text(data, file)?, &key)?);
    }
    let authorities = ca_bundles.remove(&ca).ok_or_else(|| format!("{ca} is missing"))?;
    let leaf = leaves.remove(&cert).ok_or_else(|| format!("{cert} is missing"))?;
    let current = CertificateSet { authorities, leaf };
    // Any CA file or certificate that `tls.conf` does not name belongs to the previous set, which is kept
    // during a rotation. There is at most one of each.
    let (other_ca, other_leaf) = (ca_bundles.into_values().next(), leaves.into_values().next());
    let previous = (other_ca.is_some() || other_leaf.is_some()).then(|| CertificateSet {
        authorities: other_ca.unwrap_or_else(|| current.authorities.clone()),
        leaf: other_leaf.unwrap_or_else(|| current.leaf.clone()),
    });
    Ok((store, PublishedCertificates { current, previous }))
}

fn file_text(data: &BTreeMap<String, ByteString>, file: &str) -> Result<String, String> {
    let bytes = data.get(file).ok_or_else(|| format!("{file} is missing"))?;
    String::from_utf8(bytes.0.clone()).map_err(|_| format!("{file} is not text"))
}

/// Returns the file name that the setting `key` points to in [`CONF`].
fn file_named_by(conf: &str, key: &str) -> Result<String, String> {
    let file = conf.lines().find_map(|l| l.strip_prefix(key)?.trim().strip_prefix(DIR)?.strip_prefix('/'));
    file.map(str::to_owned).ok_or_else(|| format!("{CONF} has no {key}"))
}

#[cfg(test)]
mod tests {
    use ::certificates::{Ca, Issued};

    use super::*;
    use crate::api::{self, ValkeyCluster, ValkeyClusterSpec};
    use crate::resources::tls::certificates::{self, tests as fixtures};

    fn desired() -> Desired {
        let mut cr = ValkeyCluster::new("c", ValkeyClusterSpec::default());
        cr.metadata.namespace = Some("ns".into());
        cr.metadata.uid = Some("u-1".into());
        api::desired(&cr).unwrap()
    }

    #[test]
    fn secret_round_trips_through_rotation() {
        let (old, new) = (Ca::new("old").unwrap(), Ca::new("new").unwrap());
        let (first, second) = (fixtures::issue(&old, "valkey-c"), fixtures::issue(&new, "valkey-c"));
        let read = |ca: &str, i: &Issued| {
            certificates::read_desired_certificates(
                &fixtures::secret(ca, &i.pem, &i.key),
                None,
                fixtures::NOW,
            )
        };
        let (mut store, before) = read(&old.pem, &first).unwrap();
        let (new_store, target) = read(&new.pem, &second).unwrap();
        store.extend(&new_store);
        let mut published = PublishedCertificates { current: before, previous: None };
        let mut state_count = 0;
        loop {
            let secret = build_certificate_secret(&desired(), &store, &published).unwrap();
            let (parsed_store, parsed) = super::read_published(&secret).unwrap();
            assert_eq!(parsed, published);
            assert!(parsed_store.leaves.contains_key(&published.current.leaf));
            state_count += 1;
            match published.next_state(&target) {
                Some((next, _)) => published = next,
                None => break,
            }
        }
        assert_eq!((state_count, published.current == target), (5, true));
    }

    #[test]
    fn rejects_incomplete_secret() {
        let cert_set = CertificateSet { authorities: ["a".into()].into(), leaf: "l".into() };
        assert_eq!(
            build_certificate_secret(
                &desired(),
                &CertificateStore::default(),
                &PublishedCertificates { current: cert_set, previous: None }
            ),
            None
        );
        let error = read_published(&Secret::default()).unwrap_err();
        assert!(error.contains("delete it so that the operator recreates it"), "{error}");
    }
}
