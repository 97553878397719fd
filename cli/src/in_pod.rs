//! Runs `valkey-cli` in the Pod of a member. A password travels as the first line of standard
//! input, never as an argument, which other processes could read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::AttachParams;
use kube::{Api, ResourceExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use valkey_cluster_core::api::users::UserSpec;
use valkey_cluster_core::api::{ValkeyCluster, valkey_io};
use valkey_cluster_core::model::Memory;
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::resources::Credentials;
use valkey_cluster_core::resources::labels::secret_name;
use valkey_cluster_core::resources::pod::plan::SERVER;
use valkey_cluster_core::resources::system_users::EXPORTER_USER;
use valkey_cluster_core::resources::valkey_conf::SOCKET;

use crate::connection::{Connection, sentence};

/// Script that reads the password, reports by a control character that it has read it, and starts
/// `valkey-cli`. What a terminal echoes before that character is not shown.
const SCRIPT: &str = r#"IFS= read -r VALKEYCLI_AUTH
if [ -n "$VALKEYCLI_AUTH" ]; then REDISCLI_AUTH=$VALKEYCLI_AUTH; export VALKEYCLI_AUTH REDISCLI_AUTH
else unset VALKEYCLI_AUTH; fi
printf '\036'
exec valkey-cli "$@""#;

/// The character that the script writes after it has read the password.
pub const STARTED: u8 = 0x1e;

/// Limit for a command whose output is read.
const LIMIT: Duration = Duration::from_secs(5);

/// Returns the command that starts `valkey-cli` with these arguments.
pub fn command(arguments: &[String]) -> Vec<String> {
    let start = ["sh", "-c", SCRIPT, "valkey-cli"].map(str::to_owned);
    start.into_iter().chain(arguments.iter().cloned()).collect()
}

/// Returns how to attach to the server's container.
pub fn attached(tty: bool) -> AttachParams {
    // A terminal has one stream for both outputs.
    AttachParams::default().container(SERVER).stdin(true).stdout(true).stderr(!tty).tty(tty)
}

/// The nodes of a cluster, and the user that may ask them.
#[derive(Clone)]
pub struct Nodes {
    pods: Api<Pod>,
    /// Password of the exporter's user, if the user `default` may not do everything.
    exporter: Option<String>,
}

impl Nodes {
    /// Selects the user: `default`, or that of the exporter if the spec restricts `default`. For
    /// that one the Secret of the system users must be readable.
    pub async fn of(connection: &Connection, cluster: &ValkeyCluster) -> Self {
        let pods = connection.pods();
        if users(cluster).iter().all(|user| user.name != "default") {
            return Self { pods, exporter: None };
        }
        let secrets: Api<Secret> = Api::namespaced(connection.client.clone(), &connection.namespace);
        let secret = secrets.get(&secret_name(&cluster.name_any())).await.ok();
        let exporter = secret.and_then(|secret| Some(Credentials::from_secret(&secret).ok()?.exporter));
        Self { pods, exporter }
    }

    /// Runs a command on the node of a Pod, and returns its reply.
    ///
    /// # Errors
    /// If the right is missing, the node does not reply in time, or it refuses the command.
    pub async fn ask(&self, pod: &str, words: &[&str]) -> Result<String> {
        let login = if self.exporter.is_some() { &["--user", EXPORTER_USER][..] } else { &[] };
        let arguments = ["-s", SOCKET].iter().chain(login).chain(words);
        let arguments: Vec<String> = arguments.map(|word| (*word).to_owned()).collect();
        let password = format!("{}\n", self.exporter.as_deref().unwrap_or_default());
        let answer = async {
            let started = self.pods.exec(pod, command(&arguments), &attached(false)).await;
            let mut process = started.map_err(|error| anyhow!(sentence(&error, "create, get pods/exec")))?;
            process.stdin().context("no standard input")?.write_all(password.as_bytes()).await?;
            let mut stdout = process.stdout().context("no standard output")?;
            let mut text = String::new();
            stdout.read_to_string(&mut text).await?;
            anyhow::Ok(text)
        };
        let answer = tokio::time::timeout(LIMIT, answer).await;
        let text = answer.with_context(|| format!("{pod} does not reply"))??;
        let reply = text.trim_start_matches(char::from(STARTED));
        if ["NOAUTH", "NOPERM", "ERR", "WRONGPASS"].iter().any(|error| reply.starts_with(error)) {
            let error = reply.lines().next().unwrap_or_default();
            let why = match self.exporter {
                Some(_) => "the user default is restricted, and that of the exporter may only read metrics",
                None => "with get secrets, the plugin logs in",
            };
            bail!("{pod} refuses the command ({error}); {why}");
        }
        Ok(reply.to_owned())
    }

    /// Returns the `INFO` of a node.
    ///
    /// # Errors
    /// As [`Nodes::ask`].
    pub async fn info(&self, pod: &str) -> Result<Info> {
        Ok(Info::parse(&self.ask(pod, &["info"]).await?)?)
    }

    /// Returns the memory of each primary, by Pod.
    ///
    /// # Errors
    /// As [`Nodes::ask`].
    pub async fn memory(&self, cluster: &ValkeyCluster) -> Result<BTreeMap<String, Memory>> {
        let topology = cluster.status.iter().flat_map(|status| &status.topology);
        let primaries = topology.filter_map(|shard| Some(shard.primary.as_ref()?.pod.clone()));
        let asked = primaries.map(|pod| async move {
            let memory = self.info(&pod).await?.memory();
            let memory = memory.with_context(|| format!("{pod} does not report its memory"))?;
            anyhow::Ok((pod, memory))
        });
        join_all(asked).await.into_iter().collect()
    }
}

/// Returns the users of the spec, in either notation; none if they contradict each other, which the
/// operator refuses.
pub fn users(cluster: &ValkeyCluster) -> Cow<'_, [UserSpec]> {
    valkey_io::users(&cluster.spec.users, cluster.spec.acl.as_ref()).unwrap_or_default()
}

/// Returns the password of a user: that of the environment, or the first one in the user's Secret.
///
/// # Errors
/// If there is no such user, or its Secret has no password in plain text.
pub async fn password(connection: &Connection, cluster: &ValkeyCluster, user: &str) -> Result<String> {
    if let Ok(password) = std::env::var("VALKEYCLI_AUTH") {
        return Ok(password);
    }
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let users = users(cluster);
    let Some(found) = users.iter().find(|u| u.name == user) else {
        let names: Vec<&str> = users.iter().map(|u| u.name.as_str()).collect();
        bail!("the spec has no user {user}; it has: {}", names.join(", "));
    };
    let Some(secret) = found.secret(name) else { return Ok(String::new()) };
    let secrets: Api<Secret> = Api::namespaced(connection.client.clone(), &connection.namespace);
    let right = "get secrets, or set VALKEYCLI_AUTH";
    let data =
        secrets.get(&secret).await.map_err(|e| connection.explained(&e, right))?.data.unwrap_or_default();
    let key = found.password_secret.keys.first().map_or(user, String::as_str);
    let text = data.get(key).map(|bytes| String::from_utf8_lossy(&bytes.0).trim_end_matches('\n').to_owned());
    match text {
        Some(hash) if hash.starts_with('#') => {
            bail!("the Secret {secret} has only a hash: set VALKEYCLI_AUTH")
        }
        Some(password) => Ok(password),
        None => bail!("the Secret {secret} has no key {key}"),
    }
}
