//! The commands and their arguments.

#![allow(clippy::doc_markdown, reason = "these docstrings are what --help prints")]

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, Parser, Subcommand, ValueEnum};
use k8s_openapi::jiff::Timestamp;

use crate::arg_values::{parse_cluster_name, parse_condition, parse_duration, parse_node_id, parse_time};
use crate::audit::Category;
use crate::forecast::change::{Assignment, Assignments};
use crate::kube_selection::KubeSelection;
use crate::permissions::COMMANDS;

/// The `--help` footer.
const EXIT_CODES: &str = "\
Exit codes:
- 0: Success.
- 1: The command timed out, a check, audit or backup failed, a change was rejected, or writes were lost.
- 2: Invalid arguments or input file.
- 3: The cluster could not be read.";

/// Inspect and manage Valkey clusters, and preview changes.
#[derive(Parser, Clone, Debug)]
#[command(name = "kubectl valkey", bin_name = "kubectl valkey", version, after_help = EXIT_CODES)]
pub struct Arguments {
    /// Where the clusters are.
    #[command(flatten)]
    pub selection: KubeSelection,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Subcommand, Clone, Debug)]
pub enum Command {
    /// Show a cluster's problems, current operation, members and history.
    ///
    /// Also shows any action you need to take. If no operator is active, the status is marked stale and
    /// `--until Ready` fails.
    Status(StatusArguments),
    /// Preview the impact of a change or a new cluster.
    ///
    /// Also lists what could not be checked. If you specify no change, shows what the operator is doing
    /// now.
    Plan(PlanArguments),
    /// Check the operator, client access, and readiness for repairs and drains.
    ///
    /// Rather than relying on the status, inspects the operator's Deployment, Lease and permissions,
    /// the Service endpoints and the objects that the spec refers to. Dry-runs a Pod creation and an
    /// eviction. Acting as a client, it logs in, resolves the announced hostnames, connects, follows a
    /// redirect and deletes a nonexistent key on each primary.
    ///
    /// Warns if there are no replicas, no memory limit or no password, and fails if the policy for
    /// `spec.deletionProtection` is missing. Checks you do not have permission to run are listed as
    /// unchecked.
    Check {
        /// Cluster name. Defaults to all clusters in the namespace.
        #[arg(value_parser = parse_cluster_name)]
        name: Option<String>,
        /// Include all namespaces.
        #[arg(short = 'A', long, conflicts_with = "name")]
        all_namespaces: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
        /// Also list the checks that passed.
        #[arg(long)]
        verbose: bool,
    },
    /// List every cluster's version, known bugs, backups, unsafe defaults and recent crashes.
    ///
    /// Covers all namespaces unless you name one with `-n`. Reads only the ValkeyCluster objects, in one request, and
    /// exits with 1 if it finds anything.
    Audit(AuditArguments),
    /// Pause reconciliation, including repairs.
    ///
    /// Sets `spec.paused`.
    Pause(RequestArguments),
    /// Resume reconciliation.
    ///
    /// Sets `spec.paused` to false and removes the `valkey.io/pause-reconciliation` annotation.
    Resume(RequestArguments),
    /// Perform a rolling restart, shard by shard.
    ///
    /// Sets `spec.restartedAt`, which replaces all Pods.
    Restart(RequestArguments),
    /// Rotate the operator's internal passwords, or the generated ones.
    ///
    /// Sets the `valkey.io/rotate-passwords` annotation. No connections are dropped.
    RotatePasswords {
        /// The cluster, and how long to wait.
        #[command(flatten)]
        to: RequestArguments,
        /// Rotate the passwords of users with `passwordSecret.generate` instead, by setting
        /// `valkey.io/rotate-generated-passwords`. The previous password stays valid.
        #[arg(long)]
        generated: bool,
    },
    /// Promote a replica in a planned failover.
    ///
    /// Sets the `valkey.io/hand-over` annotation. The result appears in `status.handOver`.
    Failover {
        /// Cluster name.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Pod to promote, or a shard index to promote any of its replicas.
        target: String,
        /// Keep the annotation, which excludes this shard from primary balancing.
        #[arg(long)]
        keep: bool,
        /// How long to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Declare permanently stopped nodes dead.
    ///
    /// Use this only if the worker node is powered off or the server will not recover. A primary that
    /// is still running would lose its latest writes, and a shard's only copy would lose all its data.
    /// Sets the `valkey.io/gone` annotation. The result appears in `status.gone`.
    Gone {
        /// Cluster name.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Node IDs, as shown in the status.
        #[arg(required = true, value_name = "NODE-ID", value_parser = parse_node_id)]
        nodes: Vec<String>,
        /// How long to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Create, list, verify, pin or release backups.
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Take a running cluster back to an earlier time.
    ///
    /// Requires a continuous backup. Shows what will be discarded and asks first. Sets the
    /// `valkey.io/rewind` annotation. The result appears in `status.rewind`.
    Rewind(RewindArguments),
    /// Finish an import from a running Valkey or Redis server.
    #[command(subcommand)]
    Import(ImportCommand),
    /// Run valkey-cli in a Pod with the right TLS and login options.
    Cli(CliArguments),
    /// Show logs from all members, and the stack traces of recent crashes.
    ///
    /// Without `--follow`, a crash report is shortened to its cause and stack trace.
    Logs {
        /// Cluster name.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Stream the logs.
        #[arg(short, long)]
        follow: bool,
        /// Show only this shard.
        #[arg(long)]
        shard: Option<u16>,
        /// Number of recent lines per Pod.
        #[arg(long, default_value_t = 20)]
        tail: i64,
        /// Include the operator's logs for this cluster.
        #[arg(long)]
        operator: bool,
    },
    /// Show each member's load, and the commands, clients and slots that cause it.
    ///
    /// Samples all members for 3 s, and adds their slow logs and failed logins. Turns on `cluster-slot-stats-enabled`
    /// for that time, unless `spec.config` sets it.
    Top {
        /// Cluster name.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Show shard load, the hottest slots and, with `spec.balance`, the next rebalancing round instead.
        #[arg(long)]
        slots: bool,
    },
    /// Create a support bundle, excluding Secret data.
    Bundle {
        /// Cluster name.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Archive path. Defaults to `NAME.tar`.
        #[arg(short, long, value_name = "PATH")]
        output: Option<PathBuf>,
    },
    /// Write to every shard and report lost writes and the longest gap.
    ///
    /// Writes go through the API server, which lengthens the gaps. Not supported if
    /// `spec.networking.tls.clientAuth` is `Required`.
    Probe(ProbeArguments),
    /// Print the RBAC Role that a command requires.
    Rights {
        /// Command name. Defaults to all commands.
        #[arg(value_parser = PossibleValuesParser::new(COMMANDS.iter().map(|c| c.command)))]
        command: Option<String>,
    },
    /// Install shell completion alongside the plugin binary.
    Completion,
}

/// `backup` subcommands.
#[derive(Subcommand, Clone, Debug)]
pub enum BackupCommand {
    /// Take a backup now and print its name.
    ///
    /// Requires `spec.backup`. Sets the `valkey.io/backup` annotation. The result appears in
    /// `status.backup`. If a backup is already running, the new one is queued.
    Now(RequestArguments),
    /// List recent backups and recovery windows.
    ///
    /// Shows the latest 20 backups and any held ones, as of the last successful backup. With continuous
    /// backup, also shows the recovery windows and the point in time before each `FLUSHALL` or
    /// `FLUSHDB` in them. Unlike the other `backup` commands, it works without the `patch`
    /// permission.
    List {
        /// Cluster name.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Verify the integrity of a backup and its journal.
    ///
    /// A separate Pod reads every byte without touching the nodes. Works on any backup under the
    /// `spec.backup` path, or the `spec.restore` path if there is none. Sets the
    /// `valkey.io/verify-backup` annotation. The result appears in `status.lastVerification`.
    Verify {
        /// The cluster, and how long to wait.
        #[command(flatten)]
        request: RequestArguments,
        /// Backup name.
        #[arg(default_value = "latest")]
        backup: String,
    },
    /// Keep a backup until it is unpinned.
    ///
    /// Adds the name to `spec.backup.keep.pinned`.
    Pin(BackupArguments),
    /// Let a pinned backup expire again.
    Unpin(BackupArguments),
    /// Release a held backup, such as the last one before data loss.
    ///
    /// Adds the name to `spec.backup.keep.released`, and a new backup records this in the storage. The
    /// released backup then expires normally and is ignored when restoring `latest`.
    Release {
        /// The cluster and the backup.
        #[command(flatten)]
        which: BackupArguments,
        /// How long to wait for the new backup.
        #[command(flatten)]
        wait: Wait,
    },
}

/// One backup of a cluster.
#[derive(Args, Clone, Debug)]
pub struct BackupArguments {
    /// Cluster name.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// Backup name, as shown by `backup list`.
    pub backup: String,
}

/// `import` subcommands.
#[derive(Subcommand, Clone, Debug)]
pub enum ImportCommand {
    /// Apply the source's final writes and open the cluster to clients.
    ///
    /// Stop writing to the source first. Sets `spec.restore.server.follow` to false, waits until the
    /// cluster is Ready, and prints a comparison of key counts and sampled values. If the source is
    /// still receiving writes, has changed role, is unresponsive or has different data, the command
    /// fails and the import keeps following it.
    Cut {
        /// The cluster, and how long to wait.
        #[command(flatten)]
        to: RequestArguments,
        /// Cut over even if a check fails. Writes may be left behind.
        #[arg(long)]
        force: bool,
    },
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
    /// Cluster name. Defaults to all clusters in the namespace.
    #[arg(value_parser = parse_cluster_name)]
    pub name: Option<String>,
    /// Include all namespaces.
    #[arg(short = 'A', long, conflicts_with = "name")]
    pub all_namespaces: bool,
    /// Watch for changes.
    #[arg(short, long)]
    pub watch: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t, conflicts_with = "watch")]
    pub output: Output,
    /// Wait for this state or condition, such as `Ready`.
    #[arg(long, value_name = "CONDITION", requires = "name", value_parser = parse_condition)]
    pub until: Option<String>,
    /// Timeout for `--until`, such as `60s`, `5m` or `1h`.
    #[arg(long, value_parser = parse_duration, default_value = "10m")]
    pub timeout: Duration,
}

/// The arguments of `audit`.
#[derive(Args, Clone, Debug)]
pub struct AuditArguments {
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Output,
    /// Exit with 1 only for these kinds of findings. Can be repeated or comma-separated.
    #[arg(long, value_enum, value_name = "KIND", value_delimiter = ',')]
    pub fail_on: Vec<Category>,
}

/// The arguments of `plan`.
#[derive(Args, Clone, Debug)]
pub struct PlanArguments {
    /// Cluster name. Defaults to the name in the manifest.
    #[arg(required_unless_present = "filename", value_parser = parse_cluster_name)]
    pub name: Option<String>,
    /// Spec field to set, such as `shards=5`. The value is JSON or a plain string; `null` removes the
    /// field. Can be repeated or comma-separated.
    #[arg(long, value_name = "PATH=VALUE")]
    pub set: Vec<Assignments>,
    /// Manifest file or directory, or `-` for standard input.
    #[arg(short, long, value_name = "PATH")]
    pub filename: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Output,
}

impl PlanArguments {
    /// Returns all `--set` assignments in order.
    pub fn assignments(&self) -> Vec<Assignment> {
        self.set.iter().flat_map(|list| list.0.clone()).collect()
    }
}

/// Arguments for commands that request a change and wait for it to finish.
#[derive(Args, Clone, Debug)]
pub struct RequestArguments {
    /// Cluster name.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// How long to wait.
    #[command(flatten)]
    pub wait: Wait,
}

/// The arguments of `rewind`.
#[derive(Args, Clone, Debug)]
pub struct RewindArguments {
    /// The cluster, and how long to wait.
    #[command(flatten)]
    pub cluster: RequestArguments,
    /// Time with a time zone, such as `2027-01-31T13:04:59Z`.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub to: Timestamp,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub yes: bool,
}

/// How long to wait for the end of a change.
#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Do not wait for completion.
    #[arg(long)]
    pub no_wait: bool,
    /// How long to wait, such as `60s`, `5m` or `1h`.
    #[arg(long, value_parser = parse_duration, default_value = "10m")]
    pub timeout: Duration,
}

/// The arguments of `cli`.
#[derive(Args, Clone, Debug)]
pub struct CliArguments {
    /// Cluster name.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// Use this shard's primary.
    #[arg(long, conflicts_with = "pod")]
    pub shard: Option<i32>,
    /// Use this Pod.
    #[arg(long)]
    pub pod: Option<String>,
    /// Log in as this user, with the password from `VALKEYCLI_AUTH` or the user's Secret.
    #[arg(long)]
    pub user: Option<String>,
    /// Arguments for valkey-cli. Put `--` first if they include options.
    pub arguments: Vec<String>,
}

/// The arguments of `probe`.
#[derive(Args, Clone, Debug)]
pub struct ProbeArguments {
    /// Cluster name.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// How long to write. With `--while`, counted from when that command exits.
    #[arg(long = "for", value_parser = parse_duration, value_name = "DURATION", default_value = "5s")]
    pub duration: Duration,
    /// Writes per second to each of the 12 keys.
    #[arg(long, default_value_t = 50.0)]
    pub rate: f64,
    /// Log in as this user, with the password from `VALKEYCLI_AUTH` or the user's Secret.
    #[arg(long)]
    pub user: Option<String>,
    /// Key prefix, such as `app:`, for users restricted to certain keys.
    #[arg(long, default_value = "", value_name = "TEXT")]
    pub prefix: String,
    /// Command to run while writing. Takes all remaining arguments.
    #[arg(long = "while", value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    pub command: Vec<String>,
}
