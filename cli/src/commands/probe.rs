//! `probe`: writes to every shard, and reports lost writes and the longest write gap.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use ledger::resp::{Access, Credentials, tls_connector};
use ledger::{LaneKind, Options, WriteChecker, WriteCheckerHandle, WriteReport};
use rustls::pki_types::ServerName;
use tokio::process::Command;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::networking::ClientAuthSpec;
use valkey_cluster_core::resources::tls::any_certificate::config_accepting_any_certificate;
use valkey_cluster_core::resources::valkey_conf::CLIENT_PORT;

use crate::args::ProbeArguments;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::logins::{missing_login_message, user_password};
use crate::member_addresses::{member_addresses, pod_address};
use crate::port_forward::pod_connector;
use crate::terminal::{print_line, print_note};

/// Extra latency to allow for tunnelling through the API server.
const TUNNEL_LATENCY: Duration = Duration::from_secs(1);

/// Runs the command. Returns `false` if writes were lost, a shard accepts no writes, or the `--while`
/// command failed.
///
/// # Errors
/// If no node of the cluster can be reached.
pub async fn run(connection: &Connection, arguments: &ProbeArguments) -> Result<bool> {
    let cluster = connection.cluster(&arguments.name).await?;
    let members = connection.members(&cluster.name_any()).await?;
    let mut options = Options::new(members.iter().filter_map(seed_address).collect());
    options.access = node_access(connection, &cluster, arguments).await?;
    options.address_map = Some(member_addresses(connection, &cluster).await?);
    options.rate = arguments.rate;
    options.timeout += TUNNEL_LATENCY;
    options.key_prefix.clone_from(&arguments.prefix);
    options.counts_startup_gap = false;
    let checker = WriteChecker::start(options).await.context("cannot write to the cluster")?;
    if let Err(error) = checker.wait_started().await {
        let advice =
            if error.to_string().contains("NOPERM") { "; use --prefix to set the key prefix" } else { "" };
        print_note(format_args!("error: {error:#}{advice}"));
        if checker.counters(LaneKind::Plain).acked > 0 {
            checker.stop().await?;
        }
        return Ok(false);
    }
    let outcome = run_while_writing(&checker, arguments).await;
    // Stopping the checker also deletes its test keys.
    let report = checker.stop().await?;
    print_line(&result_line(&report));
    if let Err(error) = &outcome {
        print_note(format_args!("error: {error:#}"));
    }
    // `judged` holds the totals of the report, and `unread` counts the writes that could not be read back.
    Ok(outcome.is_ok() && report.lost() == 0 && report.judged.unread == 0)
}

/// Runs the `--while` command, if any, while the checker writes. Then waits for the `--for` duration, and until
/// writes to all test keys succeed.
async fn run_while_writing(checker: &WriteCheckerHandle, arguments: &ProbeArguments) -> Result<()> {
    print_note(format_args!("writing to {} keys across all shards", checker.lanes().len()));
    let mut succeeded = true;
    if let Some((program, args)) = program_and_arguments(&arguments.command).split_first() {
        let status = Command::new(program).args(args).status().await;
        succeeded = status.with_context(|| (*program).to_owned())?.success();
    }
    tokio::time::sleep(arguments.duration).await;
    checker.wait_for_acks().await?;
    ensure!(succeeded, "the --while command failed");
    Ok(())
}

/// Returns the argv for `--while`. A command passed as one quoted string runs in a shell.
fn program_and_arguments(command: &[String]) -> Vec<&str> {
    match command {
        [line] if line.contains(' ') && !std::path::Path::new(line).exists() => vec!["sh", "-c", line],
        args => args.iter().map(String::as_str).collect(),
    }
}

/// Returns the address of the node in a Pod, as the write checker expects it.
fn seed_address(pod: &Pod) -> Option<String> {
    Some(SocketAddr::new(pod_address(pod)?, u16::try_from(CLIENT_PORT).ok()?).to_string())
}

/// Formats the acknowledged, lost and unverified writes and the longest gap as one line.
pub fn result_line(report: &WriteReport) -> String {
    let totals = &report.judged;
    let longest = report.plain().flat_map(|lane| lane.gaps.iter().map(move |gap| (gap, lane.slot)));
    let longest = longest.max_by(|(a, _), (b, _)| a.length_ms.total_cmp(&b.length_ms));
    let location = longest.map(|(gap, slot)| format!(" (slot {slot}, after {:.1} s)", gap.start_ms / 1000.0));
    let unread = if totals.unread > 0 { format!("  {} not read back", totals.unread) } else { String::new() };
    format!(
        "{} writes acknowledged in {:.1} s  {} lost{unread}  longest gap {:.0} ms{}",
        totals.acked,
        report.duration_ms / 1000.0,
        totals.lost,
        totals.longest_gap_ms,
        location.unwrap_or_default()
    )
}

/// Returns the node connection settings: a port-forward, plus TLS and credentials if the cluster
/// requires them.
async fn node_access(
    connection: &Connection,
    cluster: &ValkeyCluster,
    arguments: &ProbeArguments,
) -> Result<Access> {
    let connector = pod_connector(connection.client.clone(), &connection.namespace);
    let mut access = Access::through_api_server(connector, TUNNEL_LATENCY);
    let tls = cluster.spec.networking.as_ref().and_then(|networking| networking.tls.as_ref());
    if let Some(tls) = tls {
        if tls.client_auth == ClientAuthSpec::Required {
            bail!("spec.networking.tls.clientAuth is Required, and probe has no client certificate");
        }
        let name = ServerName::try_from(cluster.name_any())?;
        // Skip certificate verification: the API server already guarantees which Pod we reach.
        let config = config_accepting_any_certificate()?;
        access.connector = tls_connector(access.connector, Arc::new(config), name);
    }
    let Some(user) = &arguments.user else {
        return missing_login_message(cluster).map_or(Ok(access), |why| Err(Failure::Usage(why).into()));
    };
    let password = user_password(connection, cluster, user).await?;
    Ok(access.with_login(Credentials { user: Some(user.clone()), password: Some(password) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_command_runs_in_shell() {
        assert_eq!(program_and_arguments(&["kubectl get vkc".to_owned()]), ["sh", "-c", "kubectl get vkc"]);
        assert_eq!(program_and_arguments(&["echo".to_owned(), "a b".to_owned()]), ["echo", "a b"]);
    }

    #[test]
    fn seed_address_uses_first_pod_ip() {
        for (first, second, expected) in
            [("10.0.0.7", "fd00::7", "10.0.0.7:6379"), ("fd00::7", "10.0.0.7", "[fd00::7]:6379")]
        {
            let ips = serde_json::json!([{ "ip": first }, { "ip": second }]);
            let status = serde_json::json!({ "podIP": first, "podIPs": ips });
            let pod = Pod { status: serde_json::from_value(status).unwrap(), ..Pod::default() };
            assert_eq!(seed_address(&pod).as_deref(), Some(expected));
        }
    }
}
