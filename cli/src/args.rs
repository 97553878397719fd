//! The commands and their arguments.

#![allow(clippy::doc_markdown, reason = "these docstrings are what --help prints")]

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::arg_values::{parse_cluster_name, parse_condition, parse_duration, parse_node_id};
use crate::forecast::change::{Assignment, Assignments};
use crate::kube_selection::KubeSelection;
use crate::permissions::COMMANDS;

/// The end of `--help`.
const EXIT_CODES: &str = "\
Exit codes:
- 0: The command has done what you asked for.
- 1: The time ran out, a check or a backup failed, a change was refused, or writes were lost.
- 2: The command line, or a file that it names, is wrong.
- 3: The cluster could not be read.";

/// Shows what a Valkey cluster does and waits for, and what a change would cost.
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
    /// Show what is wrong, what the operator does and waits for, and the members.
    ///
    /// The output also says what you have to do next, if anything. Only an active operator writes
    /// the status. Without one, this command calls the status old, and `--until Ready` fails.
    Status(StatusArguments),
    /// Show what a change or a new cluster would cost, before it is made.
    ///
    /// The output also lists what could not be checked. Without a change, the command shows what
    /// the operator does now.
    Plan(PlanArguments),
    /// Check the operator, and try what clients, a repair and a drain need.
    ///
    /// This command does not rely on the status. It reads the Deployment, the Lease and the rights
    /// of the operator, and the endpoints of the Service. It reads the objects that the spec names,
    /// and asks for one more Pod and for an eviction as dry runs. Like a client, it logs in, resolves
    /// the announced names, connects and follows a redirect. On each primary, it deletes a key that does
    /// not exist.
    ///
    /// It warns of a single copy, a missing memory limit and a missing password, and fails if
    /// `spec.deletionProtection` lacks its policy. What your rights do not allow is listed as
    /// unchecked.
    Check {
        /// The name of a ValkeyCluster. Without it, the command covers the whole namespace.
        #[arg(value_parser = parse_cluster_name)]
        name: Option<String>,
        /// Cover the clusters of all namespaces.
        #[arg(short = 'A', long, conflicts_with = "name")]
        all_namespaces: bool,
        /// The format of the output.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Stop all changes by the operator, repairs too.
    ///
    /// This command sets `spec.paused`.
    Pause(RequestArguments),
    /// Continue after a pause.
    ///
    /// This command sets `spec.paused` to false, and removes the annotation
    /// `valkey.io/pause-reconciliation`.
    Resume(RequestArguments),
    /// Replace all Pods, one shard after another.
    ///
    /// This command sets `spec.restartedAt`.
    Restart(RequestArguments),
    /// Give the operator's own users new passwords.
    ///
    /// This command sets the annotation `valkey.io/rotate-passwords`. No connection breaks.
    RotatePasswords(RequestArguments),
    /// Let another Pod become the primary of a shard.
    ///
    /// This command sets the annotation `valkey.io/hand-over`, and `status.handOver` shows the
    /// result.
    Failover {
        /// The name of the ValkeyCluster.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// The Pod that becomes the primary, or the index of a shard in which any replica does.
        target: String,
        /// Keep the annotation afterwards. While it exists, the operator does not balance the
        /// primary of this shard.
        #[arg(long)]
        keep: bool,
        /// How long to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Declare nodes dead whose processes have stopped for good.
    ///
    /// Use this command only if the worker is off or the server will not recover. A primary that
    /// still runs would lose its newest writes, and the only copy of a shard all its data. The
    /// command sets the annotation `valkey.io/gone`, and `status.gone` shows the result.
    Gone {
        /// The name of the ValkeyCluster.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// The ids of the nodes, as the status names them.
        #[arg(required = true, value_name = "NODE-ID", value_parser = parse_node_id)]
        nodes: Vec<String>,
        /// How long to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Make, list, verify, pin or release backups.
    #[command(subcommand)]
    Backup(BackupCommand),
    /// End the import of a running Valkey or Redis.
    #[command(subcommand)]
    Import(ImportCommand),
    /// Open valkey-cli in a Pod, with the right options for TLS and users.
    Cli(CliArguments),
    /// Show the logs of all members, those of new Pods too.
    Logs {
        /// The name of the ValkeyCluster.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Keep showing new lines.
        #[arg(short, long)]
        follow: bool,
        /// Show only the members of this shard.
        #[arg(long)]
        shard: Option<u16>,
        /// The number of last lines to show of each Pod.
        #[arg(long, default_value_t = 20)]
        tail: i64,
        /// Also show the lines of the operator about this cluster.
        #[arg(long)]
        operator: bool,
    },
    /// Show operations, processor time, memory, clients and lag of each member.
    Top {
        /// The name of the ValkeyCluster.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// Show the load of each shard, the hottest slots and the next round instead. This needs
        /// `spec.balance`.
        #[arg(long)]
        slots: bool,
    },
    /// Write a support archive, without the data of Secrets.
    Bundle {
        /// The name of the ValkeyCluster.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// The path of the archive. The default is `NAME.tar`.
        #[arg(short, long, value_name = "PATH")]
        output: Option<PathBuf>,
    },
    /// Write through every shard, and report lost writes and the longest gap.
    ///
    /// The writes go through the API server, which adds to the gaps. The command does not work if
    /// `spec.networking.tls.clientAuth` is `Required`.
    Probe(ProbeArguments),
    /// Print the Role that a command needs.
    Rights {
        /// The name of the command. Without it, the Role covers all commands.
        #[arg(value_parser = PossibleValuesParser::new(COMMANDS.iter().map(|c| c.command)))]
        command: Option<String>,
    },
    /// Install the shell completion of `kubectl valkey`, beside this program.
    Completion,
}

/// The commands of `backup`.
#[derive(Subcommand, Clone, Debug)]
pub enum BackupCommand {
    /// Make a backup now, and print its name.
    ///
    /// This command sets the annotation `valkey.io/backup`, and `status.backup` shows the result.
    /// The cluster needs `spec.backup`. If a backup is running, another one follows it.
    Now(RequestArguments),
    /// List the newest backups, and the times that can be restored.
    ///
    /// The list has the newest 20 backups and the held ones, as the storage had them after the last
    /// successful backup. With a continuous backup, it also has the windows of the journal, and the time
    /// before each `FLUSHALL` or `FLUSHDB` in them. This command also works without the right `patch`.
    List {
        /// The name of the ValkeyCluster.
        #[arg(value_parser = parse_cluster_name)]
        name: String,
        /// The format of the output.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Read a whole backup and its journal, and check that every byte is as it was written.
    ///
    /// This command sets the annotation `valkey.io/verify-backup`, and `status.lastVerification` shows
    /// the result. A Pod reads the backup without touching the nodes. The backup can be any in the
    /// folder of `spec.backup`, or else in that of `spec.restore`.
    Verify {
        /// The cluster, and how long to wait.
        #[command(flatten)]
        request: RequestArguments,
        /// The name of the backup.
        #[arg(default_value = "latest")]
        backup: String,
    },
    /// Keep a backup until it is unpinned.
    ///
    /// This command adds the name to `spec.backup.keep.pinned`.
    Pin(BackupArguments),
    /// Let a pinned backup expire again.
    Unpin(BackupArguments),
    /// Give up a held backup, such as the last one from before a loss.
    ///
    /// This command adds the name to `spec.backup.keep.released`, and a new backup records that in the
    /// storage. The released backup then expires like any other, and a restore of `latest` ignores it.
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
    /// The name of the ValkeyCluster.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// The name of the backup, as `backup list` shows it.
    pub backup: String,
}

/// The commands of `import`.
#[derive(Subcommand, Clone, Debug)]
pub enum ImportCommand {
    /// Apply the last writes of the source, and open the cluster to users.
    ///
    /// Stop the writers of the source first. This command sets `spec.restore.server.follow` to false,
    /// waits until the cluster is Ready, and prints how key counts and sampled values compare. If the
    /// source is still being written to, has changed its role, is silent or has other data, the command
    /// fails and the import keeps following.
    Cut {
        /// The cluster, and how long to wait.
        #[command(flatten)]
        to: RequestArguments,
        /// Open the cluster even if a check fails. Writes may then be left behind.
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
    /// The name of a ValkeyCluster. Without it, the command covers the whole namespace.
    #[arg(value_parser = parse_cluster_name)]
    pub name: Option<String>,
    /// Cover the clusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "name")]
    pub all_namespaces: bool,
    /// Keep showing changes until you interrupt the command.
    #[arg(short, long)]
    pub watch: bool,
    /// The format of the output.
    #[arg(short, long, value_enum, default_value_t, conflicts_with = "watch")]
    pub output: Output,
    /// Wait for this state or condition, such as `Ready`.
    #[arg(long, value_name = "CONDITION", requires = "name", value_parser = parse_condition)]
    pub until: Option<String>,
    /// The longest time that `--until` waits, such as `60s`, `5m` or `1h`.
    #[arg(long, value_parser = parse_duration, default_value = "10m")]
    pub timeout: Duration,
}

/// The arguments of `plan`.
#[derive(Args, Clone, Debug)]
pub struct PlanArguments {
    /// The name of the ValkeyCluster. The default is the name in the manifest.
    #[arg(required_unless_present = "filename", value_parser = parse_cluster_name)]
    pub name: Option<String>,
    /// A field of the spec and its new value, such as `shards=5`. The value is JSON or else a text,
    /// and `null` removes the field. To set several fields, repeat the option or separate them by
    /// commas.
    #[arg(long, value_name = "PATH=VALUE")]
    pub set: Vec<Assignments>,
    /// The file or directory with the manifest that you would apply, or `-` for standard input.
    #[arg(short, long, value_name = "PATH")]
    pub filename: Option<PathBuf>,
    /// The format of the output.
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
pub struct RequestArguments {
    /// The name of the ValkeyCluster.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// How long to wait.
    #[command(flatten)]
    pub wait: Wait,
}

/// How long to wait for the end of a change.
#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Return at once, instead of following the change to its end.
    #[arg(long)]
    pub no_wait: bool,
    /// The longest time to wait, such as `60s`, `5m` or `1h`.
    #[arg(long, value_parser = parse_duration, default_value = "10m")]
    pub timeout: Duration,
}

/// The arguments of `cli`.
#[derive(Args, Clone, Debug)]
pub struct CliArguments {
    /// The name of the ValkeyCluster.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// Use the primary of this shard.
    #[arg(long, conflicts_with = "pod")]
    pub shard: Option<i32>,
    /// Use this Pod.
    #[arg(long)]
    pub pod: Option<String>,
    /// Log in as this user. The password comes from `VALKEYCLI_AUTH`, or from the user's Secret.
    #[arg(long)]
    pub user: Option<String>,
    /// The arguments of valkey-cli. If there are options among them, write `--` first.
    pub arguments: Vec<String>,
}

/// The arguments of `probe`.
#[derive(Args, Clone, Debug)]
pub struct ProbeArguments {
    /// The name of the ValkeyCluster.
    #[arg(value_parser = parse_cluster_name)]
    pub name: String,
    /// How long to write. With `--while`, this time begins when the command has ended.
    #[arg(long = "for", value_parser = parse_duration, value_name = "DURATION", default_value = "5s")]
    pub duration: Duration,
    /// The writes per second on each of the 12 keys.
    #[arg(long, default_value_t = 50.0)]
    pub rate: f64,
    /// Log in as this user. The password comes from `VALKEYCLI_AUTH`, or from the user's Secret.
    #[arg(long)]
    pub user: Option<String>,
    /// The beginning of the keys, such as `app:`. Set it for a user that may write only some keys.
    #[arg(long, default_value = "", value_name = "TEXT")]
    pub prefix: String,
    /// Run this command while writing. It takes the rest of the line.
    #[arg(long = "while", value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    pub command: Vec<String>,
}
