//! Connects to the API server with the same kubeconfig, options, proxy and credentials as kubectl.

mod credential_plugin;
mod kubeconfig;
pub mod layers;

use std::time::Duration;

use anyhow::{Context as _, Result};
use kube::Client;

use self::credential_plugin::CredentialPlugin;
use crate::kube_selection::KubeSelection;

/// Timeout for connecting to the API server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the namespace from the command line, falling back to the context's namespace.
///
/// # Errors
/// If the kubeconfig is needed and cannot be used.
pub fn selected_namespace(selection: &KubeSelection) -> Result<String> {
    match selection.named_namespace() {
        Some(namespace) => Ok(namespace.to_owned()),
        None => Ok(kubeconfig::read_config(selection)?.default_namespace),
    }
}

/// Returns a client for the selected namespace, with retries disabled.
///
/// # Errors
/// If the kubeconfig cannot be used, or its credential plugin fails.
pub async fn open_client(selection: &KubeSelection) -> Result<Client> {
    let mut config = kubeconfig::read_config(selection)?;
    if config.auth_info.auth_provider.as_ref().is_some_and(|provider| provider.name == "oidc") {
        renew_token_with_kubectl(selection).await;
        config = kubeconfig::read_config(selection)?;
    }
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.default_retry = false;
    let plugin = CredentialPlugin::take_from(&mut config.auth_info).await?;
    let client = Client::try_from(config).context("the kubeconfig cannot be used")?;
    Ok(match plugin {
        Some(plugin) => plugin.authorize(client),
        None => client,
    })
}

/// Sends a request with kubectl, which renews an expired OIDC token and stores it in the kubeconfig.
///
/// The `kube` crate can also renew the token, but does not save it. With single-use refresh tokens,
/// that would log kubectl out, so it is only the fallback if this call fails.
async fn renew_token_with_kubectl(selection: &KubeSelection) {
    let mut kubectl = tokio::process::Command::new("kubectl");
    let timeout = selection.effective_timeout().unwrap_or(CONNECT_TIMEOUT);
    kubectl.args(["get", "--raw=/version", &format!("--request-timeout={}ms", timeout.as_millis())]);
    if let Some(path) = &selection.kubeconfig {
        kubectl.arg("--kubeconfig").arg(path);
    }
    let KubeSelection { context, cluster, user, server, .. } = selection;
    for (option, value) in [("context", context), ("cluster", cluster), ("user", user), ("server", server)] {
        kubectl.args(value.iter().map(|value| format!("--{option}={value}")));
    }
    let _ = kubectl.stdin(std::process::Stdio::null()).kill_on_drop(true).output().await;
}
