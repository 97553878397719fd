//! Checks a cluster's certificate as a client would. Does no I/O.

use k8s_openapi::jiff::Timestamp;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::resources::labels;

use super::facts::{Certificate, CertificateError};
use super::{Finding, Level};
use crate::render::text::format_duration;

/// How long before a certificate expires to start warning, in seconds.
const EXPIRY_WARNING_S: i64 = 14 * 86_400;

pub(super) fn check_certificate(
    desired: &Desired,
    loaded: &Result<Certificate, CertificateError>,
    now: Timestamp,
) -> Vec<Finding> {
    let name = &desired.key.name;
    match loaded {
        Err(CertificateError::MissingPermission(why)) => {
            vec![Finding::new(name, Level::Unchecked, format!("certificate: {why}"))]
        }
        Err(CertificateError::Unusable(why)) => vec![
            Finding::new(name, Level::Failure, why.clone())
                .with_next_step(
                "check the Certificate and its issuer, or put a valid tls.crt, tls.key and ca.crt into the Secret",
            ),
        ],
        Ok(certificate) => {
            let mut findings = vec![check_expiry(name, certificate.expires.as_second() - now.as_second())];
            findings.extend(check_service_name(desired, &certificate.names));
            findings
        }
    }
}

fn check_expiry(name: &str, remaining_s: i64) -> Finding {
    let next = "renew the certificate in its Secret";
    if remaining_s <= 0 {
        return Finding::new(name, Level::Failure, "the certificate has expired").with_next_step(next);
    }
    let remaining = format_duration(remaining_s);
    if remaining_s < EXPIRY_WARNING_S {
        return Finding::new(name, Level::Warning, format!("the certificate expires in {remaining}"))
            .with_next_step(next);
    }
    Finding::new(name, Level::Ok, format!("the certificate is valid for {remaining}"))
}

/// Warns if the certificate does not cover the Service name. Neither the nodes nor `valkey-cli` verify
/// hostnames, so only applications would notice.
fn check_service_name(desired: &Desired, names: &[String]) -> Option<Finding> {
    let short_name = format!("{}.{}.svc", labels::common_name(&desired.key.name), desired.key.namespace);
    let fqdn = format!("{short_name}.{}", desired.access.cluster_domain);
    if names.iter().any(|name| covers(name, &short_name) || covers(name, &fqdn)) {
        return None;
    }
    let text =
        format!("the certificate is not valid for {short_name}, so clients that verify this name reject it");
    let next = format!("issue it with the DNS names {short_name} and {fqdn}");
    Some(Finding::new(&desired.key.name, Level::Warning, text).with_next_step(next))
}

/// Whether a certificate name matches `host`. A wildcard matches exactly one label (RFC 9525).
fn covers(name: &str, host: &str) -> bool {
    match name.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(domain)),
        None => host.eq_ignore_ascii_case(name),
    }
}
