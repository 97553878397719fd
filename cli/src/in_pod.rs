//! Runs `valkey-cli` in a member's Pod. The password is sent as the first line of stdin, never as an
//! argument, which other processes could read.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{AttachParams, AttachedProcess};
use kube::client::UpgradeConnectionError;
use kube::{Api, ResourceExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use valkey_cluster_core::api::working_spec::in_effect;
use valkey_cluster_core::api::{ValkeyCluster, desired};
use valkey_cluster_core::model::Memory;
use valkey_cluster_core::protocol::Info;
use valkey_cluster_core::resources::Credentials;
use valkey_cluster_core::resources::labels::secret_name;
use valkey_cluster_core::resources::pod::plan::SERVER;
use valkey_cluster_core::resources::system_users::{EXPORTER_USER, OPERATOR_USER};
use valkey_cluster_core::resources::valkey_conf::SOCKET;

use crate::connection::{Connection, describe_error};
use crate::logins::Login;

/// The start of every script: reads the header from [`stdin_header`], and prints a start marker. The plugin hides
/// anything that the terminal echoes before the marker.
const LOGIN_SCRIPT: &str = r#"IFS= read -r VALKEYCLI_AUTH; read -r length
if [ -n "$VALKEYCLI_AUTH" ]; then REDISCLI_AUTH=$VALKEYCLI_AUTH; export VALKEYCLI_AUTH REDISCLI_AUTH
else unset VALKEYCLI_AUTH; fi
printf '\036'
"#;

/// Runs `valkey-cli` with the script's arguments.
const CLI_SCRIPT: &str = r#"if [ -z "$length" ]; then exec valkey-cli "$@"; fi
head -c "$length" | valkey-cli "$@""#;

/// Sends the commands in `$1`, waits for `$2` seconds, and sends those in `$3`. The other arguments are for
/// `valkey-cli`. The output is held back, so that all commands run even if the plugin is interrupted.
const ROUNDS_SCRIPT: &str = r#"first=$1 pause=$2 second=$3; shift 3
replies=$(printf %s "$first" | valkey-cli "$@"; sleep "$pause"; printf %s "$second" | valkey-cli "$@")
printf '%s\n' "$replies""#;

/// The message of the `PING` that follows each command in a round, to show where its reply ends.
const END_OF_REPLY: &str = "--end--";

/// The control character that the script prints once it has read the password.
pub const START_MARKER: u8 = 0x1e;

/// Default timeout for a non-interactive command.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for remaining output after the connection breaks.
const OUTPUT_GRACE_PERIOD: Duration = Duration::from_millis(200);

/// Returns the header to send on stdin: the password, and the input length in bytes. Without a length,
/// `valkey-cli` reads until EOF.
pub fn stdin_header(password: &str, length: Option<usize>) -> String {
    format!("{password}\n{}\n", length.map_or_default(|bytes| bytes.to_string()))
}

/// Waits for the command to exit and for `output` to complete. Returns whether the exit code is 0.
///
/// # Errors
/// If the command could not be started, or the connection closes without an exit status.
pub async fn wait_for_exit(
    process: &mut AttachedProcess,
    output: impl Future<Output = std::io::Result<()>>,
) -> Result<bool> {
    let status = process.take_status().context("no exit status")?;
    let exit = async {
        let Some(status) = status.await else {
            // The `kube` crate does not close the output streams if the connection breaks.
            tokio::time::sleep(OUTPUT_GRACE_PERIOD).await;
            bail!("the connection to the Pod closed without a result; the command may have run");
        };
        Ok(status)
    };
    let (status, ()) = tokio::try_join!(exit, async { Ok(output.await?) })?;
    match (status.status.as_deref(), status.reason.as_deref()) {
        (Some("Success"), _) => Ok(true),
        (_, Some("NonZeroExitCode")) => Ok(false),
        _ => bail!("cannot exec into the Pod: {}", status.message.unwrap_or_default()),
    }
}

/// Returns the command that starts `valkey-cli` with these arguments.
pub fn valkey_cli_command(arguments: &[String]) -> Vec<String> {
    script_command(CLI_SCRIPT, arguments.iter().map(String::as_str))
}

fn script_command<'a>(script: &str, arguments: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let shell = ["sh", "-c", &[LOGIN_SCRIPT, script].concat(), "valkey-cli"].map(str::to_owned);
    shell.into_iter().chain(arguments.into_iter().map(str::to_owned)).collect()
}

/// Returns the parameters for attaching to the server container.
pub fn attach_params(tty: bool) -> AttachParams {
    // A TTY merges stderr into stdout.
    AttachParams::default().container(SERVER).stdin(true).stdout(true).stderr(!tty).tty(tty)
}

/// Runs commands on a cluster's nodes, logging in if necessary.
#[derive(Clone)]
pub struct Nodes {
    pods: Api<Pod>,
    /// Whether the spec defines the `default` user, which restricts its permissions.
    is_default_user_restricted: bool,
    /// A system user's login if `default` is restricted and the password can be read; otherwise no credentials.
    login: Login,
    /// Timeout per command.
    command_timeout: Duration,
}

/// The output of `valkey-cli`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CliOutput {
    /// Stdout: the server's replies, including error replies.
    pub replies: String,
    /// Stderr: connection and login errors.
    pub errors: String,
}

/// Why a node did not reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoReply {
    /// The Kubernetes user may not exec into the Pod. Contains the error message.
    #[error("{0}")]
    Denied(String),
    /// The command timed out after this duration.
    #[error("no reply within {} s", .0.as_secs())]
    TimedOut(Duration),
    /// The command could not be run, for this reason.
    #[error("{0}")]
    Failed(String),
}

impl From<kube::Error> for NoReply {
    fn from(error: kube::Error) -> Self {
        let permission = "create and get pods/exec";
        match error {
            kube::Error::UpgradeConnection(UpgradeConnectionError::ProtocolSwitch(code)) => {
                match code.as_u16() {
                    403 => Self::Denied(format!("requires permission to {permission}")),
                    404 => Self::Failed("its Pod does not exist".to_owned()),
                    _ => Self::Failed(format!("cannot exec into its Pod ({code})")),
                }
            }
            kube::Error::Api(ref status) if status.is_forbidden() => {
                Self::Denied(describe_error(&error, permission))
            }
            other => Self::Failed(describe_error(&other, permission)),
        }
    }
}

impl Nodes {
    /// Uses the `default` user, or the exporter user if the spec restricts `default`. The latter
    /// requires read access to the system users' Secret.
    pub async fn of(connection: &Connection, cluster: &ValkeyCluster) -> Self {
        Self::with_system_user(connection, cluster, |passwords| Login::new(EXPORTER_USER, passwords.exporter))
            .await
    }

    /// Like [`Nodes::of`], but uses the operator user, which can also read the slow log, the clients and slot statistics.
    pub async fn as_operator(connection: &Connection, cluster: &ValkeyCluster) -> Self {
        Self::with_system_user(connection, cluster, |passwords| Login::new(OPERATOR_USER, passwords.operator))
            .await
    }

    async fn with_system_user(
        connection: &Connection,
        cluster: &ValkeyCluster,
        select_login: fn(Credentials) -> Login,
    ) -> Self {
        let is_default_user_restricted =
            desired(&in_effect(cluster)).is_ok_and(|desired| desired.users.contains_key("default"));
        let mut login = Login::default();
        if is_default_user_restricted {
            let secrets = connection.namespaced::<Secret>();
            if let Ok(secret) = secrets.get(&secret_name(&cluster.name_any())).await {
                login = Credentials::from_secret(&secret).map_or_default(select_login);
            }
        }
        Self { pods: connection.pods(), is_default_user_restricted, login, command_timeout: DEFAULT_TIMEOUT }
    }

    /// Returns a copy with a different command timeout.
    #[must_use]
    pub fn with_command_timeout(&self, command_timeout: Duration) -> Self {
        Self { command_timeout, ..self.clone() }
    }

    /// Whether the spec restricts the `default` user. Commands then need a system user's login.
    pub fn is_default_user_restricted(&self) -> bool {
        self.is_default_user_restricted
    }

    /// Runs a command on the node in `pod` and returns its reply, which may be an error reply.
    ///
    /// # Errors
    /// If the exec permission is missing, or the node does not reply in time.
    pub async fn reply(&self, pod: &str, args: &[&str]) -> Result<String, NoReply> {
        Ok(self.run(pod, &self.login, &[&["-s", SOCKET], args].concat()).await?.replies)
    }

    /// Runs `valkey-cli` with these arguments in a Pod.
    ///
    /// # Errors
    /// If the exec permission is missing, or `valkey-cli` times out.
    pub async fn run(&self, pod: &str, login: &Login, arguments: &[&str]) -> Result<CliOutput, NoReply> {
        let command = script_command(CLI_SCRIPT, login.arguments().chain(arguments.iter().copied()));
        self.exec(pod, login, command).await
    }

    /// Sends two rounds of commands with a pause between them, and returns the replies by round. A reply is JSON,
    /// except for an error (`error:"…"`) and the text of `INFO` and `CLIENT LIST`.
    ///
    /// # Errors
    /// If the exec permission is missing, or the node does not reply to all commands in time.
    pub async fn query_twice(
        &self,
        pod: &str,
        rounds: [&[String]; 2],
        pause: Duration,
    ) -> Result<[Vec<String>; 2]> {
        let [first, second] = rounds.map(|commands| {
            commands.iter().flat_map(|c| [c, "\nping ", END_OF_REPLY, "\n"]).collect::<String>()
        });
        let seconds = pause.as_secs().to_string();
        let arguments = [&first, &seconds, &second, "-s", SOCKET, "-2", "--json"];
        let command = script_command(ROUNDS_SCRIPT, arguments.into_iter().chain(self.login.arguments()));
        let output = self.exec(pod, &self.login, command).await.with_context(|| pod.to_owned())?;
        let separator = format!("\n\"{END_OF_REPLY}\"\n");
        let mut replies: Vec<String> =
            output.replies.split_terminator(&separator).map(str::to_owned).collect();
        if replies.len() != rounds[0].len() + rounds[1].len() {
            let error = output.replies.lines().find_map(|line| line.strip_prefix("error:"));
            bail!("{pod} did not reply to every command: {}", error.unwrap_or(output.errors.trim()));
        }
        let second = replies.split_off(rounds[0].len());
        Ok([replies, second])
    }

    async fn exec(&self, pod: &str, login: &Login, command: Vec<String>) -> Result<CliOutput, NoReply> {
        let input = stdin_header(&login.password, None);
        let execution = async {
            let mut process = self.pods.exec(pod, command, &attach_params(false)).await?;
            let (mut replies, mut errors) = (Vec::new(), String::new());
            let streams = process.stdin().zip(process.stdout()).zip(process.stderr());
            let exchange = async {
                let ((mut stdin, mut stdout), mut stderr) = streams.ok_or(std::io::ErrorKind::BrokenPipe)?;
                stdin.write_all(input.as_bytes()).await?;
                tokio::try_join!(stdout.read_to_end(&mut replies), stderr.read_to_string(&mut errors))
                    .map(drop)
            };
            wait_for_exit(&mut process, exchange).await.map_err(|why| NoReply::Failed(format!("{why:#}")))?;
            let replies = String::from_utf8_lossy(&replies);
            Ok(CliOutput { replies: replies.trim_start_matches(char::from(START_MARKER)).to_owned(), errors })
        };
        tokio::time::timeout(self.command_timeout, execution)
            .await
            .unwrap_or(Err(NoReply::TimedOut(self.command_timeout)))
    }

    /// Like [`Nodes::reply`], but treats a rejected command as an error.
    ///
    /// # Errors
    /// If [`Nodes::reply`] fails, or the node rejects the command.
    pub async fn query(&self, pod: &str, args: &[&str]) -> Result<String> {
        let reply = self.reply(pod, args).await.with_context(|| pod.to_owned())?;
        if reply.starts_with("BUSY") {
            bail!("{pod} is blocked by a script or function; kubectl valkey status says how to stop it");
        }
        if ["NOAUTH", "NOPERM", "ERR", "WRONGPASS"].iter().any(|error| reply.starts_with(error)) {
            let error = reply.lines().next().unwrap_or_default();
            let why = match (self.is_default_user_restricted, &self.login.user) {
                (true, Some(_)) => {
                    "; the default user is restricted, and the exporter user can only read metrics"
                }
                (true, None) => "; logging in requires permission to get secrets",
                (false, _) => "",
            };
            bail!("{pod} rejected the command ({error}){why}");
        }
        Ok(reply)
    }

    /// Returns a node's parsed `INFO` output.
    ///
    /// # Errors
    /// See [`Nodes::query`].
    pub async fn info(&self, pod: &str) -> Result<Info> {
        Ok(Info::parse(&self.query(pod, &["info"]).await?)?)
    }

    /// Returns each primary's memory usage, keyed by Pod name.
    ///
    /// # Errors
    /// See [`Nodes::query`].
    pub async fn memory(&self, cluster: &ValkeyCluster) -> Result<BTreeMap<String, Memory>> {
        let topology = cluster.status.iter().flat_map(|status| &status.topology);
        let primaries = topology.filter_map(|shard| Some(shard.primary.as_ref()?.pod.clone()));
        let queries = primaries.map(|pod| async move {
            let memory = self.info(&pod).await?.memory();
            let memory = memory.with_context(|| format!("{pod} does not report its memory"))?;
            anyhow::Ok((pod, memory))
        });
        join_all(queries).await.into_iter().collect()
    }
}
