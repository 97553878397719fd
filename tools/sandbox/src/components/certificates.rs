//! Creates the sandbox's CA and issues a certificate for each component.
//!
//! The files go in the sandbox's `pki` directory. Existing certificates are kept, so that rerunning
//! `up` preserves identities.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rcgen::{KeyUsagePurpose, PKCS_ECDSA_P256_SHA256};

use crate::address::Worker;
use crate::instance::{Instance, SandboxConfig, write_atomically};

/// The subject of a certificate.
struct Subject<'a> {
    /// The file name, without directory or extension.
    file: String,
    /// The common name, which Kubernetes uses as the user name.
    name: String,
    /// The organization, which Kubernetes uses as the group.
    group: &'a str,
    /// The subject alternative names: IP addresses and DNS names.
    addresses: Vec<String>,
}

/// The paths of a certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The certificate file, in PEM format.
    pub(crate) certificate: PathBuf,
    /// The private key file, in PEM format.
    pub(crate) key: PathBuf,
}

/// Returns the paths for the named certificate, which may not exist yet.
pub(crate) fn identity_files(instance: &Instance, name: &str) -> Identity {
    let file = |extension: &str| instance.path(format!("pki/{name}.{extension}"));
    Identity { certificate: file("crt"), key: file("key") }
}

/// Returns the paths of the key pair that signs service account tokens. Its `certificate` is a bare public
/// key.
pub(crate) fn service_account_keys(instance: &Instance) -> Identity {
    Identity { certificate: instance.path("pki/sa.pub"), key: instance.path("pki/sa.key") }
}

/// Issues every certificate that is missing.
///
/// # Errors
/// If a key cannot be created or read, or a file cannot be written.
pub(crate) fn issue_missing(instance: &Instance, configuration: &SandboxConfig) -> Result<()> {
    let ca = ensure_ca(instance, "ca")?;
    for subject in subjects(configuration) {
        issue(instance, &ca, &subject)?;
    }
    // The front proxy certificate, which the API server presents to extension API servers, needs a
    // separate CA.
    let front_proxy_ca = self::ensure_ca(instance, "front-proxy-ca")?;
    issue(instance, &front_proxy_ca, &subject("front-proxy", "front-proxy-client", "sandbox"))?;
    let token_keys = service_account_keys(instance);
    if !token_keys.certificate.exists() {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        write_atomically(&token_keys.key, key.serialize_pem().as_bytes())?;
        write_atomically(&token_keys.certificate, key.public_key_pem().as_bytes())?;
    }
    Ok(())
}

fn subject<'a>(file: &str, name: &str, group: &'a str) -> Subject<'a> {
    Subject { file: file.to_owned(), name: name.to_owned(), group, addresses: Vec::new() }
}

fn subjects(configuration: &SandboxConfig) -> Vec<Subject<'static>> {
    let mut api = subject("apiserver", "kube-apiserver", "sandbox");
    let names = ["localhost", "kubernetes", "kubernetes.default", "kubernetes.default.svc"];
    let families = configuration.ip_family.all();
    api.addresses = vec!["127.0.0.1".to_owned()];
    api.addresses.extend(
        families.iter().flat_map(|family| [family.control, family.api_service]).map(|ip| ip.to_string()),
    );
    api.addresses.extend(names.map(str::to_owned));
    api.addresses.push("kubernetes.default.svc.cluster.local".to_owned());
    let mut all = vec![
        api,
        subject("admin", "admin", "system:masters"),
        subject("kubelet-client", "kube-apiserver-kubelet-client", "system:masters"),
        subject("controller-manager", "system:kube-controller-manager", "sandbox"),
        subject("scheduler", "system:kube-scheduler", "sandbox"),
        subject("proxy", "system:kube-proxy", "system:node-proxier"),
    ];
    let addresses = |worker| families.iter().map(move |family| family.worker(worker).to_string());
    all.extend(Worker::first(configuration.workers).map(|worker| Subject {
        file: worker.to_string(),
        name: format!("system:node:{worker}"),
        group: "system:nodes",
        addresses: addresses(worker).chain([worker.to_string()]).collect(),
    }));
    all
}

fn ensure_ca(instance: &Instance, name: &str) -> Result<Issuer<'static, KeyPair>> {
    let files = identity_files(instance, name);
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages =
        vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    params.distinguished_name.push(DnType::CommonName, format!("sandbox {name}"));
    let key = if files.certificate.exists() {
        let pem =
            fs::read_to_string(&files.key).with_context(|| format!("cannot read {}", files.key.display()))?;
        KeyPair::from_pem(&pem)?
    } else {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        write_atomically(&files.key, key.serialize_pem().as_bytes())?;
        write_atomically(&files.certificate, params.self_signed(&key)?.pem().as_bytes())?;
        key
    };
    Ok(Issuer::new(params, key))
}

fn issue(instance: &Instance, ca: &Issuer<'_, KeyPair>, subject: &Subject<'_>) -> Result<()> {
    let files = identity_files(instance, &subject.file);
    if files.certificate.exists() {
        return Ok(());
    }
    let mut params = CertificateParams::new(subject.addresses.clone())?;
    params.distinguished_name.push(DnType::OrganizationName, subject.group);
    params.distinguished_name.push(DnType::CommonName, subject.name.as_str());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    write_atomically(&files.key, key.serialize_pem().as_bytes())?;
    write_atomically(&files.certificate, params.signed_by(&key, ca)?.pem().as_bytes())
}
