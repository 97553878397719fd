//! Parses the test case lines for certificates and TLS modes.

use valkey_cluster_core::model::certificates::CertificateLogin;
use valkey_cluster_core::model::{
    Certificates, ClientAuth, Observed, PodUid, PublishedCertificates, Snapshot, TlsSettings, Version,
};

use super::nodes::{apply_node, parse_certificate_set, set_tls_mode};
use super::words::{ParseResult, split_pair};

/// Applies one word of a `tls` line. Every node uses the `given=` certificates, unless a `node` line
/// overrides them.
pub(super) fn apply_tls(s: &mut Snapshot, word: &str) -> ParseResult {
    s.desired
        .template
        .tls
        .get_or_insert(TlsSettings { secret: Some("certs".into()), client_auth: ClientAuth::Optional });
    if s.secrets.certificates.is_none() {
        s.kubernetes.pods.values_mut().for_each(|p| p.has_certificates = true);
        for node in s.valkey.nodes.values_mut() {
            if let Observed::Reported(node) = node {
                set_tls_mode(node, "tls")?;
            }
        }
    }
    let invalid_secret = || Err("the Secret certs cannot be used".to_owned());
    let certificates = s.secrets.certificates.get_or_insert_with(|| Certificates {
        wanted: invalid_secret(),
        uncovered_names: None,
        uncovered_external_names: None,
        published: None,
        needs_rewrite: false,
        is_self_signed: false,
        expires: None,
    });
    match split_pair(word) {
        ("refused", "") => certificates.wanted = invalid_secret(),
        ("wanted", value) => certificates.wanted = Ok(parse_certificate_set(value)?),
        ("nameless", "") => certificates.uncovered_names = Some("tls.crt is missing the DNS name".to_owned()),
        ("inside-only", "") => {
            certificates.uncovered_external_names = Some("tls.crt is missing the external name".to_owned());
        }
        ("auth", "optional") => {
            s.desired.template.tls.as_mut().ok_or("TLS is off")?.client_auth = ClientAuth::Optional;
        }
        ("given", value) => {
            certificates.published =
                Some(PublishedCertificates { current: parse_certificate_set(value)?, previous: None });
            let uids: Vec<PodUid> = s.valkey.nodes.keys().cloned().collect();
            uids.iter().try_for_each(|uid| apply_node(s, uid, &format!("tls={value}")))?;
        }
        ("before", value) => {
            certificates.published.as_mut().ok_or("put given= first")?.previous =
                Some(parse_certificate_set(value)?);
        }
        ("missing", "") => certificates.needs_rewrite = true,
        // `asis` removes TLS from the spec but keeps the certificate state. This is what the planner sees
        // while a plaintext cluster's first certificate is invalid.
        ("asis", "") => s.desired.template.tls = None,
        ("off", "") => {
            s.desired.template.tls = None;
            certificates.wanted =
                Ok(certificates.published.as_ref().ok_or("put given= first")?.current.clone());
        }
        ("auth", "required") => {
            if let Some(tls) = &mut s.desired.template.tls {
                tls.client_auth = ClientAuth::Required;
            }
        }
        ("login", "") => {
            s.desired.template.client_certificates.login = CertificateLogin::CommonName;
            for node in s.valkey.nodes.values_mut() {
                if let Observed::Reported(node) = node
                    && node.version >= Version::new(9, 0, 0)
                {
                    node.config.insert("tls-auth-clients-user".into(), "off".into());
                }
            }
        }
        _ => return Err(format!("unknown word {word:?}")),
    }
    Ok(())
}
