//! Generates the sandbox's kubeconfigs.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::address::Worker;
use crate::components::certificates::{Identity, identity_files};
use crate::instance::{Instance, SandboxConfig, write_atomically};

/// Returns a kubeconfig for `server` that refers to certificate files.
pub(crate) fn with_certificate_paths(
    name: &str,
    server: &str,
    authority: &Path,
    identity: &Identity,
) -> Value {
    let cluster = json!({ "server": server, "certificate-authority": authority });
    let user = json!({ "client-certificate": identity.certificate, "client-key": identity.key });
    build_kubeconfig(name, &cluster, &user)
}

/// Like [`with_certificate_paths`], but embeds the certificates, so that the file can be copied to another machine.
pub(crate) fn with_embedded_certificates(
    name: &str,
    server: &str,
    authority: &[u8],
    certificate: &[u8],
    key: &[u8],
) -> Value {
    let cluster = json!({ "server": server, "certificate-authority-data": base64(authority) });
    let user = json!({ "client-certificate-data": base64(certificate), "client-key-data": base64(key) });
    build_kubeconfig(name, &cluster, &user)
}

fn build_kubeconfig(name: &str, cluster: &Value, user: &Value) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{ "name": name, "cluster": cluster }],
        "users": [{ "name": name, "user": user }],
        "contexts": [{ "name": name, "context": { "cluster": name, "user": name } }],
        "current-context": name,
    })
}

/// Encodes bytes as base64 with padding, the format of certificates in a kubeconfig.
fn base64(bytes: &[u8]) -> Value {
    serde_json::to_value(k8s_openapi::ByteString(bytes.to_vec())).unwrap_or(Value::Null)
}

/// Returns the path of a component's kubeconfig.
pub(crate) fn kubeconfig_path(instance: &Instance, name: &str) -> std::path::PathBuf {
    instance.path(format!("kubeconfigs/{name}"))
}

/// Writes the kubeconfigs of all components and of the user.
///
/// # Errors
/// If a certificate cannot be read, or a file cannot be written.
pub(crate) fn write_all(instance: &Instance, configuration: &SandboxConfig) -> Result<()> {
    let authority = identity_files(instance, "ca").certificate;
    let internal_url = format!("https://{}", configuration.ip_family.primary().api());
    let components = ["admin", "controller-manager", "scheduler", "proxy"].map(str::to_owned);
    for name in
        components.into_iter().chain(Worker::first(configuration.workers).map(|worker| worker.to_string()))
    {
        let config =
            with_certificate_paths("sandbox", &internal_url, &authority, &identity_files(instance, &name));
        write_atomically(&kubeconfig_path(instance, &name), &serde_json::to_vec_pretty(&config)?)?;
    }
    let admin = identity_files(instance, "admin");
    let read = |path: &Path| fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    let name = format!("valkey-sandbox-{}", instance.name());
    let relay_url = format!("https://127.0.0.1:{}", configuration.port);
    let config = with_embedded_certificates(
        &name,
        &relay_url,
        &read(&authority)?,
        &read(&admin.certificate)?,
        &read(&admin.key)?,
    );
    write_atomically(&instance.kubeconfig(), &serde_json::to_vec_pretty(&config)?)?;
    fs::set_permissions(instance.kubeconfig(), fs::Permissions::from_mode(0o600))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embedded_kubeconfig_has_no_paths() {
        let config = with_embedded_certificates("s", "https://127.0.0.1:1", b"ca", b"crt", b"key");
        let read: kube::config::Kubeconfig = serde_json::from_value(config.clone()).unwrap();
        assert_eq!(read.current_context.as_deref(), Some("s"));
        assert_eq!(config["clusters"][0]["cluster"]["certificate-authority-data"], "Y2E=");
        assert!(!config.to_string().contains('\\') && !config.to_string().contains("client-key\""));
    }

    #[test]
    fn components_point_to_their_files() {
        let files = Identity { certificate: "/pki/w1.crt".into(), key: "/pki/w1.key".into() };
        let config = with_certificate_paths("s", "https://10.200.0.1:6443", Path::new("/pki/ca.crt"), &files);
        assert_eq!(config["users"][0]["user"]["client-key"], "/pki/w1.key");
        assert_eq!(config["clusters"][0]["cluster"]["server"], "https://10.200.0.1:6443");
    }
}
