//! The command line.

#![allow(clippy::doc_markdown, reason = "these docstrings are what --help prints")]

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, Parser, Subcommand, ValueEnum};
use valkey_cluster_core::api::{Severity, StatusReason};

use crate::forecast::change::{Assignment, Assignments};
use crate::rights::COMMANDS;

/// The states of a cluster, and the types of its conditions besides the notices.
const CONDITIONS: [&str; 12] = [
    "Ready",
    "Initializing",
    "Reconciling",
    "Degraded",
    "Failed",
    "Progressing",
    "ClusterFormed",
    "SlotsAssigned",
    "UsersReady",
    "Paused",
    "ReconciliationPaused",
    "Stalled",
];

/// Shows what a Valkey cluster does and waits for, and what a change would cost.
///
/// Exit codes: 0 done, 1 not as requested (time over, failed check, refused change, lost writes),
/// 2 wrong command line, 3 the cluster could not be read.
#[derive(Parser, Clone, Debug)]
#[command(name = "kubectl valkey", bin_name = "kubectl valkey", version)]
pub struct Arguments {
    /// Where the clusters are.
    #[command(flatten)]
    pub place: Place,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// Selects the Kubernetes cluster and the namespace, as in kubectl.
#[derive(Args, Clone, Debug, Default)]
pub struct Place {
    /// Namespace [default: that of the context].
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// Context of the kubeconfig.
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Path of the kubeconfig.
    #[arg(long, global = true, value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// User to impersonate.
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate. Can be repeated.
    #[arg(long, global = true, value_name = "GROUP", requires = "as_user")]
    pub as_group: Vec<String>,
}

/// The commands.
#[derive(Subcommand, Clone, Debug)]
pub enum Command {
    /// Show what is wrong, what the operator does and waits for, and the members.
    Status(StatusArguments),
    /// Show what a change would cost, before it is made; without a change, what happens now.
    Plan(PlanArguments),
    /// Check the operator, and try what clients, a repair and a drain need.
    Check {
        /// Name of a ValkeyCluster [default: all of the namespace].
        #[arg(value_parser = cluster_name)]
        name: Option<String>,
        /// Clusters of all namespaces.
        #[arg(short = 'A', long, conflicts_with = "name")]
        all_namespaces: bool,
        /// Format of the output.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Stop all changes by the operator, repairs too.
    Pause(Followed),
    /// Continue after a pause.
    Resume(Followed),
    /// Replace all Pods, one shard after another.
    Restart(Followed),
    /// Give the operator's own users new passwords.
    RotatePasswords(Followed),
    /// Let another Pod become the primary of a shard.
    Failover {
        /// Name of the ValkeyCluster.
        #[arg(value_parser = cluster_name)]
        name: String,
        /// Pod that becomes the primary, or number of a shard.
        target: String,
        /// Keep the annotation: the operator then does not balance the primary of this shard.
        #[arg(long)]
        keep: bool,
        /// How long to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Declare nodes dead whose processes have stopped for good.
    Gone {
        /// Name of the ValkeyCluster.
        #[arg(value_parser = cluster_name)]
        name: String,
        /// Ids of the nodes, as the status names them.
        #[arg(required = true, value_name = "NODE-ID", value_parser = node_id)]
        nodes: Vec<String>,
        /// How long to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Open valkey-cli in a Pod, with the right options for TLS and users.
    Cli(CliArguments),
    /// Show the logs of all members, those of new Pods too.
    Logs {
        /// Name of the ValkeyCluster.
        #[arg(value_parser = cluster_name)]
        name: String,
        /// Continue with new lines.
        #[arg(short, long)]
        follow: bool,
        /// Only the members of this shard.
        #[arg(long)]
        shard: Option<u16>,
        /// Last lines of each Pod.
        #[arg(long, default_value_t = 20)]
        tail: i64,
        /// Also the lines of the operator about this cluster.
        #[arg(long)]
        operator: bool,
    },
    /// Show operations, processor time, memory, clients and lag of each member.
    Top {
        /// Name of the ValkeyCluster.
        #[arg(value_parser = cluster_name)]
        name: String,
    },
    /// Write a support archive, without the data of Secrets.
    Bundle {
        /// Name of the ValkeyCluster.
        #[arg(value_parser = cluster_name)]
        name: String,
        /// Path of the archive [default: NAME.tar].
        #[arg(short, long, value_name = "PATH")]
        output: Option<PathBuf>,
    },
    /// Write through every shard, and report lost writes and the longest gap.
    Probe(ProbeArguments),
    /// Print the Role that a command needs.
    Rights {
        /// Name of the command [default: all commands].
        #[arg(value_parser = PossibleValuesParser::new(COMMANDS.iter().map(|c| c.command)))]
        command: Option<String>,
    },
    /// Install the completion of `kubectl valkey` for the shell, beside this program.
    Completion,
}

/// Format of an output.
#[derive(ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Output {
    /// Text.
    #[default]
    Text,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

/// The arguments of `status`.
#[derive(Args, Clone, Debug)]
pub struct StatusArguments {
    /// Name of a ValkeyCluster [default: all of the namespace].
    #[arg(value_parser = cluster_name)]
    pub name: Option<String>,
    /// Clusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "name")]
    pub all_namespaces: bool,
    /// Show changes until interrupted.
    #[arg(short, long)]
    pub watch: bool,
    /// Format of the output.
    #[arg(short, long, value_enum, default_value_t, conflicts_with = "watch")]
    pub output: Output,
    /// Wait for this state or condition, such as Ready.
    #[arg(long, value_name = "CONDITION", requires = "name", value_parser = condition)]
    pub until: Option<String>,
    /// Longest time to wait for it.
    #[arg(long, value_parser = duration, default_value = "10m")]
    pub timeout: Duration,
}

/// The arguments of `plan`.
#[derive(Args, Clone, Debug)]
pub struct PlanArguments {
    /// Name of the ValkeyCluster [default: that of the manifest].
    #[arg(required_unless_present = "filename", value_parser = cluster_name)]
    pub name: Option<String>,
    /// Field of the spec and its new value, such as shards=5. Can be repeated, or separated by
    /// commas.
    #[arg(long, value_name = "PATH=VALUE")]
    pub set: Vec<Assignments>,
    /// Manifest that would be applied; - is standard input.
    #[arg(short, long, value_name = "PATH")]
    pub filename: Option<PathBuf>,
    /// Format of the output.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Output,
}

impl PlanArguments {
    /// Returns all assignments of `--set`, in their order.
    pub fn assignments(&self) -> Vec<Assignment> {
        self.set.iter().flat_map(|list| list.0.clone()).collect()
    }
}

/// A command that requests a change and waits for its end.
#[derive(Args, Clone, Debug)]
pub struct Followed {
    /// Name of the ValkeyCluster.
    #[arg(value_parser = cluster_name)]
    pub name: String,
    /// How long to wait.
    #[command(flatten)]
    pub wait: Wait,
}

/// How long to wait for the end of a change.
#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Return at once.
    #[arg(long)]
    pub no_wait: bool,
    /// Longest time to wait.
    #[arg(long, value_parser = duration, default_value = "10m")]
    pub timeout: Duration,
}

/// The arguments of `cli`.
#[derive(Args, Clone, Debug)]
pub struct CliArguments {
    /// Name of the ValkeyCluster.
    #[arg(value_parser = cluster_name)]
    pub name: String,
    /// Use the primary of this shard.
    #[arg(long, conflicts_with = "pod")]
    pub shard: Option<i32>,
    /// Use this Pod.
    #[arg(long)]
    pub pod: Option<String>,
    /// Log in as this user. The password is that of VALKEYCLI_AUTH, or of the user's Secret.
    #[arg(long)]
    pub user: Option<String>,
    /// Arguments of valkey-cli. Options among them need -- before.
    pub arguments: Vec<String>,
}

/// The arguments of `probe`.
#[derive(Args, Clone, Debug)]
pub struct ProbeArguments {
    /// Name of the ValkeyCluster.
    #[arg(value_parser = cluster_name)]
    pub name: String,
    /// How long to write; with --while, how long to continue after the command.
    #[arg(long = "for", value_parser = duration, value_name = "DURATION", default_value = "5s")]
    pub duration: Duration,
    /// Writes per second on each of the 12 keys.
    #[arg(long, default_value_t = 50.0)]
    pub rate: f64,
    /// Log in as this user. The password is that of VALKEYCLI_AUTH, or of the user's Secret.
    #[arg(long)]
    pub user: Option<String>,
    /// Beginning of the keys, for a user that may write only some, such as app:
    #[arg(long, default_value = "", value_name = "TEXT")]
    pub prefix: String,
    /// Run this command meanwhile. It takes the rest of the line.
    #[arg(long = "while", value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    pub command: Vec<String>,
}

/// Parses the name of a cluster, which may follow its kind as in kubectl: `vkc/demo`.
fn cluster_name(text: &str) -> Result<String, String> {
    let Some((kind, name)) = text.split_once('/') else { return Ok(text.to_owned()) };
    let kind = kind.to_ascii_lowercase();
    let is_ours = ["vkc", "valkeycluster", "valkeyclusters"].contains(&kind.trim_end_matches(".valkey.io"));
    is_ours
        .then(|| name.to_owned())
        .ok_or_else(|| "write NAME or vkc/NAME, and the namespace with -n".to_owned())
}

/// Parses a state or the type of a condition.
fn condition(text: &str) -> Result<String, String> {
    let notices = StatusReason::ALL.iter().filter(|reason| reason.severity() == Severity::Notice);
    let known: Vec<&str> = CONDITIONS.into_iter().chain(notices.map(StatusReason::as_str)).collect();
    let found = known.iter().find(|name| name.eq_ignore_ascii_case(text));
    found.map(|name| (*name).to_owned()).ok_or_else(|| format!("write one of {}", known.join(", ")))
}

/// Parses the id of a node, in lowercase as nodes write it.
fn node_id(text: &str) -> Result<String, String> {
    let is_id = text.len() == 40 && text.chars().all(|c| c.is_ascii_hexdigit());
    is_id
        .then(|| text.to_ascii_lowercase())
        .ok_or_else(|| "write its 40 hexadecimal digits, as the status names them".to_owned())
}

/// Parses a duration such as `60s`, `5m` or `90`.
fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let number: u64 = digits.parse().map_err(|_| "write it as 60s, 5m or 1h".to_owned())?;
    let unit = match text.get(digits.len()..) {
        Some("" | "s") => 1,
        Some("m") => 60,
        Some("h") => 3600,
        _ => return Err("write it as 60s, 5m or 1h".to_owned()),
    };
    Ok(Duration::from_secs(number.saturating_mul(unit)))
}
