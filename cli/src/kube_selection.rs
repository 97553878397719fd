//! The connection options that the plugin shares with kubectl.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, Args};

use crate::arg_values::parse_duration;

/// Selects the Kubernetes cluster and the namespace, as in kubectl.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Standard kubectl options")]
pub struct KubeSelection {
    /// Namespace. Defaults to the context's namespace.
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// Kubeconfig context to use.
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Kubeconfig path. Defaults to `KUBECONFIG`, then `~/.kube/config`.
    #[arg(long, global = true, value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig cluster to use.
    #[arg(long, global = true)]
    pub cluster: Option<String>,
    /// Kubeconfig user to use. For `cli` and `probe`, the Valkey user instead.
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// API server address.
    #[arg(short, long, global = true, value_name = "URL")]
    pub server: Option<String>,
    /// CA certificate file for the API server.
    #[arg(long, global = true, value_name = "PATH")]
    pub certificate_authority: Option<String>,
    /// Do not verify the API server's certificate. Others could then read and modify requests.
    #[arg(long, global = true, conflicts_with = "certificate_authority")]
    #[arg(action = ArgAction::Set, num_args = 0..=1, require_equals = true, value_name = "BOOL")]
    #[arg(default_value_t = false, default_missing_value = "true")]
    pub insecure_skip_tls_verify: bool,
    /// Bearer token for the API server.
    #[arg(long, global = true)]
    pub token: Option<String>,
    /// User to impersonate.
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate. Can be repeated.
    #[arg(long, global = true, value_name = "GROUP", requires = "as_user")]
    pub as_group: Vec<String>,
    /// UID to impersonate.
    #[arg(long, global = true, value_name = "UID", requires = "as_user")]
    pub as_uid: Option<String>,
    /// How long to wait for the API server to start responding, such as `500ms` or `5s`. 0 means no
    /// timeout.
    #[arg(long, global = true, value_name = "DURATION", value_parser = parse_duration, default_value = "0")]
    pub request_timeout: Duration,
}

impl KubeSelection {
    /// Returns the namespace given on the command line.
    pub fn named_namespace(&self) -> Option<&str> {
        non_empty(self.namespace.as_ref())
    }

    /// Returns the request timeout, if any.
    pub fn effective_timeout(&self) -> Option<Duration> {
        Some(self.request_timeout).filter(|limit| !limit.is_zero())
    }
}

/// Treats an empty value as unset, as kubectl does.
pub(crate) fn non_empty(value: Option<&String>) -> Option<&str> {
    value.map(String::as_str).filter(|value| !value.is_empty())
}
