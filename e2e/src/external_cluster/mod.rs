//! Connects to an existing Kubernetes cluster (kind, k3d or any other) through a kubeconfig only.
//!
//! * this file: cluster selection, the API client and kubectl
//! * `write_checker_pod`: runs the write checker in a Pod, so that port forwarding does not distort its
//!   measurements
//! * `image_pull`: advice for an image that no worker can pull

mod image_pull;
mod write_checker_pod;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};

use kubectl_valkey::port_forward;

pub use crate::external_cluster::image_pull::PullFailure;
pub(crate) use crate::external_cluster::write_checker_pod::WRITE_CHECKER_LABEL;
pub use crate::external_cluster::write_checker_pod::WriteCheckerPod;
use ledger::resp::Access;
use sandbox::build_cache::Cache;
use sandbox::cli::ClusterOptions;
use sandbox::command::succeeds_within;
use sandbox::images;
use sandbox::progress::Progress;

/// Timeout for connecting to the API server, which may be on another continent.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Extra latency allowed for port forwarding through the API server: a TLS handshake, two protocol
/// upgrades, and an extra hop.
const PORT_FORWARD_LATENCY: Duration = Duration::from_secs(3);
/// The oldest Kubernetes 1.x minor version that the operator supports.
const MIN_MINOR_VERSION: u32 = 29;
/// Timeout for `kubectl version --client`.
const VERSION_TIMEOUT: Duration = Duration::from_secs(20);

/// An existing Kubernetes cluster, as opposed to the sandbox (the local one that the tests start themselves).
#[derive(Clone)]
pub struct ExternalCluster {
    options: ClusterOptions,
    context: String,
    client: Client,
    /// The kubectl command: the program, followed by any leading arguments.
    kubectl: Vec<PathBuf>,
}

impl ExternalCluster {
    /// Opens the selected cluster, and checks that its API server replies and is recent enough.
    ///
    /// # Errors
    /// If the kubeconfig is invalid (the error says which part), or the API server is unreachable or
    /// too old.
    pub async fn open(options: ClusterOptions, progress: &Progress) -> Result<Self> {
        let kubeconfig = match &options.kubeconfig {
            Some(path) => Kubeconfig::read_from(path)
                .with_context(|| format!("{} is not a valid kubeconfig: specify one with --kubeconfig", path.display()))?,
            None => Kubeconfig::read().context(
                "there is no kubeconfig: name one with --kubeconfig, or set KUBECONFIG, or write ~/.kube/config",
            )?,
        };
        let context = selected_context(&kubeconfig, options.context.as_deref())?;
        let config_options =
            KubeConfigOptions { context: Some(context.clone()), ..KubeConfigOptions::default() };
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &config_options).await?;
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        let client = Client::try_from(config)?;
        let response = tokio::time::timeout(CONNECT_TIMEOUT, client.apiserver_version()).await;
        let version = response
            .with_context(|| format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()))
            .and_then(|reply| Ok(reply?))
            .with_context(|| format!("the API server of the context {context} cannot be reached"))?;
        let minor = version.minor.trim_end_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(0);
        ensure!(
            version.major != "1" || minor >= MIN_MINOR_VERSION,
            "the context {context} is Kubernetes {}: the operator needs 1.{MIN_MINOR_VERSION} or newer",
            version.git_version
        );
        progress.line(format_args!("connected to context {context}: Kubernetes {}", version.git_version));
        let kubectl = tokio::task::block_in_place(|| kubectl_program(progress))?;
        Ok(Self { options, context, client, kubectl })
    }

    /// Returns a client that uses the kubeconfig's credentials.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the name of the context.
    pub fn context(&self) -> &str {
        &self.context
    }

    /// Returns the options that selected the cluster.
    pub fn options(&self) -> &ClusterOptions {
        &self.options
    }

    /// Returns the image of the write checker, a test client whose binary is called `ledger`.
    pub fn ledger_image(&self) -> &str {
        self.options.ledger_image.as_deref().unwrap_or(images::WRITE_CHECKER)
    }

    /// Returns a kubectl command with this kubeconfig and context; the caller adds the arguments.
    pub fn kubectl_command(&self) -> Command {
        let mut argv = self.kubectl.iter();
        let mut command = Command::new(argv.next().map_or_else(|| "kubectl".into(), PathBuf::clone));
        command.args(argv);
        if let Some(path) = &self.options.kubeconfig {
            command.arg("--kubeconfig").arg(path);
        }
        command.arg("--context").arg(&self.context);
        command
    }

    /// Returns the kubectl command as a user types it.
    pub fn kubectl_display(&self) -> String {
        let path = self.options.kubeconfig.as_ref().map(|path| format!(" --kubeconfig {}", path.display()));
        format!("kubectl{} --context {}", path.unwrap_or_default(), self.context)
    }

    /// Returns the connection settings for reaching the namespace's nodes by port forwarding.
    pub fn access(&self, namespace: &str) -> Access {
        Access::through_api_server(
            port_forward::pod_connector(self.client.clone(), namespace),
            PORT_FORWARD_LATENCY,
        )
    }
}

/// Returns the selected context, or an error if the kubeconfig does not have it.
fn selected_context(kubeconfig: &Kubeconfig, requested: Option<&str>) -> Result<String> {
    let known: Vec<&str> = kubeconfig.contexts.iter().map(|context| context.name.as_str()).collect();
    let Some(name) = requested.or(kubeconfig.current_context.as_deref()).filter(|name| !name.is_empty())
    else {
        bail!("the kubeconfig has no current context: name one with --context, of {}", known.join(", "));
    };
    ensure!(
        known.contains(&name),
        "the kubeconfig has no context {name:?}; it has: {}",
        if known.is_empty() { "none".to_owned() } else { known.join(", ") }
    );
    Ok(name.to_owned())
}

/// Returns the installed kubectl, falling back to the sandbox's copy.
fn kubectl_program(progress: &Progress) -> Result<Vec<PathBuf>> {
    if succeeds_within(Command::new("kubectl").args(["version", "--client"]), VERSION_TIMEOUT) {
        return Ok(vec!["kubectl".into()]);
    }
    sandbox::kubectl_program(&Cache::open()?, progress)
        .context("kubectl is not on the PATH, and the sandbox's copy is unavailable")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(current: &str) -> Kubeconfig {
        let context =
            |name: &str| serde_json::json!({ "name": name, "context": { "cluster": "c", "user": "u" } });
        let text =
            serde_json::json!({ "current-context": current, "contexts": [context("kind-a"), context("b")] });
        serde_json::from_value(text).unwrap()
    }

    #[test]
    fn selected_context_must_exist() {
        assert_eq!(selected_context(&config("b"), None).unwrap(), "b");
        assert_eq!(selected_context(&config("b"), Some("kind-a")).unwrap(), "kind-a");
        assert!(selected_context(&config(""), None).unwrap_err().to_string().contains("of kind-a, b"));
        assert!(
            selected_context(&config("b"), Some("c")).unwrap_err().to_string().contains("it has: kind-a, b")
        );
    }

    #[test]
    fn image_options_require_external_cluster() {
        let image = || Some("registry/x:1".to_owned());
        let without_cluster = ClusterOptions { operator_image: image(), ..ClusterOptions::default() };
        assert!(without_cluster.selects_external_cluster().unwrap_err().to_string().contains("--context"));
        let named = ClusterOptions {
            context: Some("kind-a".to_owned()),
            ledger_image: image(),
            ..ClusterOptions::default()
        };
        assert!(named.selects_external_cluster().unwrap());
        assert!(!ClusterOptions::default().selects_external_cluster().unwrap());
    }
}
