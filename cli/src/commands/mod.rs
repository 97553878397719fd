//! The subcommands. Each returns whether it succeeded.

pub mod audit;
pub mod backup;
pub mod bundle;
pub mod check;
pub mod follow;
pub mod import;
pub mod logs;
pub mod plan;
pub mod probe;
pub mod request;
pub mod rewind;
pub mod shell;
pub mod status;
pub mod top;

use anyhow::Result;

use crate::access::selected_namespace;
use crate::args::{Arguments, Command, ImportCommand};
use crate::completion;
use crate::connection::Connection;
use crate::permissions;
use crate::terminal::print_line;

/// Runs a command.
///
/// # Errors
/// If the cluster cannot be read or changed.
pub async fn run(arguments: Arguments) -> Result<bool> {
    let Arguments { mut selection, command } = arguments;
    if matches!(command, Command::Cli(_) | Command::Probe(_)) {
        // For these commands `--user` is a Valkey user, but clap also copies it to the global
        // kubeconfig option.
        selection.user = None;
    }
    if let Command::Completion = command {
        return completion::install_link().map(|()| true);
    }
    if let Command::Rights { command } = &command {
        print_line(
            permissions::role_manifest(command.as_deref(), &selected_namespace(&selection)?).trim_end(),
        );
        return Ok(true);
    }
    let connection = Connection::open(&selection).await?;
    match command {
        Command::Status(arguments) => status::run(&connection, &arguments).await,
        Command::Plan(arguments) => Box::pin(plan::run(&connection, &selection, &arguments)).await,
        Command::Check { name, all_namespaces, output, verbose } => {
            check::run(&connection, name.as_deref(), all_namespaces, output, verbose).await
        }
        Command::Audit(arguments) => {
            audit::run(&connection, selection.named_namespace().is_none(), &arguments).await
        }
        Command::Pause(to) => request::set_paused(&connection, &to, true).await,
        Command::Resume(to) => request::set_paused(&connection, &to, false).await,
        Command::Restart(to) => request::restart_pods(&connection, &to).await,
        Command::RotatePasswords { to, generated: true } => {
            request::rotate_generated_passwords(&connection, &to).await
        }
        Command::RotatePasswords { to, generated: false } => {
            request::rotate_passwords(&connection, &to).await
        }
        Command::Failover { name, target, keep, wait } => {
            request::request_failover(&connection, &name, &target, keep, wait).await
        }
        Command::Gone { name, nodes, wait } => {
            request::declare_nodes_dead(&connection, &name, &nodes, wait).await
        }
        Command::Backup(command) => backup::run(&connection, &command).await,
        Command::Rewind(arguments) => rewind::run(&connection, &arguments).await,
        Command::Import(ImportCommand::Cut { to, force }) => import::cut_over(&connection, &to, force).await,
        Command::Cli(arguments) => shell::run(&connection, &arguments).await,
        Command::Logs { name, follow, shard, tail, operator } => {
            logs::run(&connection, &name, logs::LogSelection { follow, shard, tail, operator }).await
        }
        Command::Top { name, slots: false } => Box::pin(top::run(&connection, &name)).await,
        Command::Top { name, slots: true } => Box::pin(top::show_slots(&connection, &name)).await,
        Command::Bundle { name, output } => Box::pin(bundle::run(&connection, &name, output)).await,
        Command::Probe(arguments) => probe::run(&connection, &arguments).await,
        Command::Rights { .. } | Command::Completion => Ok(true),
    }
}
