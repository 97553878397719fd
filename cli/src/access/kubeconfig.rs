//! Reads the kubeconfig and applies command-line overrides, following kubectl's rules (client-go,
//! `tools/clientcmd`).
//!
//! The `kube` crate's loader fails if a file in `KUBECONFIG` is missing, and falls back to the
//! in-cluster config on any error.

use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use http::Uri;
use kube::Config;
use kube::config::{AuthInfo, Cluster, Context, ExecAuthCluster, Kubeconfig, KubeconfigError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use valkey_cluster_core::proxy::proxy_for;

use crate::kube_selection::{KubeSelection, non_empty};

/// Returns the client config for the selected cluster. Falls back to the in-cluster config only if
/// neither a context nor a server is selected.
///
/// # Errors
/// If a file is unreadable, or the selected context, cluster or user does not exist.
pub(super) fn read_config(selection: &KubeSelection) -> Result<Config> {
    let file = read_files(selection)?;
    let context = selected_context(&file, selection)?;
    let mut cluster = selected_cluster(&file, &context, selection)?;
    let mut user = selected_user(&file, &context, selection)?;
    let mut config = if let Some(server) = non_empty(cluster.server.as_ref()) {
        Config::new(parse_server(server)?)
    } else {
        let in_cluster = in_cluster_config()?;
        user.token_file = user.token_file.or_else(|| in_cluster.auth_info.token_file.clone());
        cluster.server = Some(in_cluster.cluster_url.to_string());
        in_cluster
    };
    let cluster_info = ExecAuthCluster::try_from(&cluster)?;
    if let Some(pem) = &cluster_info.certificate_authority_data {
        let roots = CertificateDer::pem_slice_iter(pem).map(|root| root.map(|root| root.to_vec()));
        config.root_cert = Some(roots.collect::<Result<_, _>>().context("invalid certificate authority")?);
        config.root_cert_file = None;
    }
    if let Some(plugin) = user.exec.as_mut().filter(|plugin| plugin.provide_cluster_info) {
        plugin.cluster = Some(cluster_info);
    }
    if let Some(namespace) = selection.named_namespace().or(non_empty(context.namespace.as_ref())) {
        namespace.clone_into(&mut config.default_namespace);
    }
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    config.tls_server_name = cluster.tls_server_name.filter(|name| !name.is_empty());
    config.proxy_url = proxy_for(&config.cluster_url, cluster.proxy_url.as_deref(), env_var)?;
    let is_encrypted = config.cluster_url.scheme_str() == Some("https");
    config.auth_info = if is_encrypted { user } else { without_credentials(user) };
    Ok(config)
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads the `--kubeconfig` file, or merges the existing files in `KUBECONFIG`. The first file to set a
/// value wins.
fn read_files(selection: &KubeSelection) -> Result<Kubeconfig> {
    let paths: Vec<PathBuf> = match (&selection.kubeconfig, env_var("KUBECONFIG")) {
        (Some(path), _) => vec![path.clone()],
        (None, Some(list)) => std::env::split_paths(&list).collect(),
        (None, None) => std::env::home_dir().iter().map(|home| home.join(".kube").join("config")).collect(),
    };
    let mut merged = Kubeconfig::default();
    for path in paths {
        let mut file = match Kubeconfig::read_from(&path) {
            Err(KubeconfigError::ReadConfig(why, _))
                if why.kind() == ErrorKind::NotFound && selection.kubeconfig.is_none() =>
            {
                continue;
            }
            read => read.with_context(|| path.display().to_string())?,
        };
        file.current_context.take_if(|name| name.is_empty());
        merged = merged.merge(file)?;
    }
    Ok(merged)
}

fn selected_context(file: &Kubeconfig, selection: &KubeSelection) -> Result<Context> {
    let Some(name) = non_empty(selection.context.as_ref()).or(file.current_context.as_deref()) else {
        return Ok(Context::default());
    };
    let entry = file.contexts.iter().find(|named| named.name == name);
    Ok(entry.with_context(|| not_found_message("context", name))?.context.clone().unwrap_or_default())
}

fn selected_cluster(file: &Kubeconfig, context: &Context, selection: &KubeSelection) -> Result<Cluster> {
    let mut cluster = Cluster::default();
    let server = non_empty(selection.server.as_ref());
    if let Some(name) = non_empty(selection.cluster.as_ref()).or(non_empty(Some(&context.cluster))) {
        let entry = file.clusters.iter().find(|named| named.name == name);
        cluster =
            entry.with_context(|| not_found_message("cluster", name))?.cluster.clone().unwrap_or_default();
        ensure!(
            server.or(non_empty(cluster.server.as_ref())).is_some(),
            "the cluster {name} in the kubeconfig has no server: add one, or set --server"
        );
    }
    if let Some(server) = server {
        cluster.server = Some(server.to_owned());
        cluster.tls_server_name = None;
    }
    if selection.insecure_skip_tls_verify || selection.certificate_authority.is_some() {
        cluster.insecure_skip_tls_verify = Some(selection.insecure_skip_tls_verify);
        cluster.certificate_authority.clone_from(&selection.certificate_authority);
        cluster.certificate_authority_data = None;
    }
    Ok(cluster)
}

fn selected_user(file: &Kubeconfig, context: &Context, selection: &KubeSelection) -> Result<AuthInfo> {
    let find = |name: &str| file.auth_infos.iter().find(|named| named.name == name);
    let entry = match non_empty(selection.user.as_ref()) {
        Some(name) => Some(find(name).with_context(|| not_found_message("user", name))?),
        None => context.user.as_deref().and_then(find),
    };
    let mut user = entry.and_then(|named| named.auth_info.clone()).unwrap_or_default();
    if let Some(token) = non_empty(selection.token.as_ref()) {
        user.token = Some(token.into());
        user.auth_provider = None;
        user.password = None;
    }
    let with_override = |option: Option<&String>, stored: Option<String>| {
        non_empty(option).or(non_empty(stored.as_ref())).map(str::to_owned)
    };
    user.impersonate = with_override(selection.as_user.as_ref(), user.impersonate);
    user.impersonate_uid = with_override(selection.as_uid.as_ref(), user.impersonate_uid);
    if !selection.as_group.is_empty() {
        user.impersonate_groups = Some(selection.as_group.clone());
    }
    Ok(user)
}

fn not_found_message(kind: &str, name: &str) -> String {
    format!("the kubeconfig has no {kind} {name}: list the available ones with kubectl config get-{kind}s")
}

fn parse_server(text: &str) -> Result<Uri> {
    let url = text.parse().ok().filter(|url: &Uri| matches!(url.scheme_str(), Some("https" | "http")));
    url.with_context(|| format!("the server {text} is not a valid URL: use https://HOST:PORT"))
}

/// Returns the in-cluster config, which uses this Pod's service account.
fn in_cluster_config() -> Result<Config> {
    let mut config = Config::incluster().ok().context(
        "no Kubernetes cluster is selected: set KUBECONFIG or --kubeconfig, \
         and a current context or --context",
    )?;
    config.default_namespace = env_var("POD_NAMESPACE").unwrap_or(config.default_namespace);
    Ok(config)
}

/// Drops everything except the impersonation settings. Credentials are never sent without TLS.
fn without_credentials(user: AuthInfo) -> AuthInfo {
    let AuthInfo { impersonate, impersonate_uid, impersonate_groups, impersonate_user_extra, .. } = user;
    AuthInfo {
        impersonate,
        impersonate_uid,
        impersonate_groups,
        impersonate_user_extra,
        ..AuthInfo::default()
    }
}
