//! The connection options that the plugin shares with kubectl.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, Args};

use crate::arg_values::parse_duration;

/// Selects the Kubernetes cluster and the namespace, as in kubectl.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Options as in kubectl")]
pub struct KubeSelection {
    /// The namespace. The default is that of the context.
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// The context of the kubeconfig to use.
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// The path of the kubeconfig. The default is the list in `KUBECONFIG`, or else `~/.kube/config`.
    #[arg(long, global = true, value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// The cluster of the kubeconfig to use, instead of that of the context.
    #[arg(long, global = true)]
    pub cluster: Option<String>,
    /// The user of the kubeconfig to use, instead of that of the context. In `cli` and `probe`,
    /// this option names a user of Valkey.
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// The address of the API server.
    #[arg(short, long, global = true, value_name = "URL")]
    pub server: Option<String>,
    /// The file with the certificate authority of the API server.
    #[arg(long, global = true, value_name = "PATH")]
    pub certificate_authority: Option<String>,
    /// Accept any certificate of the API server. Others can then read and change the requests.
    #[arg(long, global = true, conflicts_with = "certificate_authority")]
    #[arg(action = ArgAction::Set, num_args = 0..=1, require_equals = true, value_name = "BOOL")]
    #[arg(default_value_t = false, default_missing_value = "true")]
    pub insecure_skip_tls_verify: bool,
    /// The bearer token for the API server.
    #[arg(long, global = true)]
    pub token: Option<String>,
    /// The user to impersonate.
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// A group to impersonate. You can repeat this option.
    #[arg(long, global = true, value_name = "GROUP", requires = "as_user")]
    pub as_group: Vec<String>,
    /// The UID to impersonate.
    #[arg(long, global = true, value_name = "UID", requires = "as_user")]
    pub as_uid: Option<String>,
    /// The longest time to wait until the API server begins a reply, such as `500ms` or `5s`. With
    /// 0, there is no limit.
    #[arg(long, global = true, value_name = "DURATION", value_parser = parse_duration, default_value = "0")]
    pub request_timeout: Duration,
}

impl KubeSelection {
    /// Returns the namespace of the command line.
    pub fn named_namespace(&self) -> Option<&str> {
        non_empty(self.namespace.as_ref())
    }

    /// Returns the time limit of a request, if there is one.
    pub fn request_limit(&self) -> Option<Duration> {
        Some(self.request_timeout).filter(|limit| !limit.is_zero())
    }
}

/// Returns a value unless it is empty. For kubectl, an empty value is no value.
pub(crate) fn non_empty(value: Option<&String>) -> Option<&str> {
    value.map(String::as_str).filter(|value| !value.is_empty())
}
