//! Verifies that the operator's users have sufficient permissions, by checking the ACL logs for denied
//! commands after every scenario.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use ledger::resp::{Connection, Reply};
use valkey_cluster_operator::resources::system_users::{OPERATOR_USER, SYSTEM_USERS};

use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::DEFAULT_TIMEOUT;

/// A user for reading the ACL log, which the operator's users cannot do. Its name starts with an
/// underscore, so the operator does not remove it.
const LOG_READER_USER: &str = "_refusals";
/// An `ACL LOG` count large enough to return every entry.
const ALL_ENTRIES: &str = "1000";

/// Checks that no responsive node has denied a command to one of the operator's users. Returns the number of nodes
/// checked, which is zero for a deleted cluster.
///
/// # Errors
/// If a node denied a command. The error names the user and the command.
pub(crate) async fn ensure_no_denials(cluster: &Cluster) -> Result<usize> {
    let Ok(nodes) = cluster.addresses().await else { return Ok(0) };
    let mut checked = 0;
    for (pod, node) in nodes {
        // A scenario may end with unresponsive nodes or a certificate that is no longer trusted.
        let Ok(log) = acl_log(cluster, node, ALL_ENTRIES).await else { continue };
        let denials: Vec<String> =
            log.items().unwrap_or_default().iter().filter_map(system_user_denial).collect();
        ensure!(denials.is_empty(), "{pod} refused {}", denials.join("; "));
        checked += 1;
    }
    Ok(checked)
}

/// Clears the ACL logs after a scenario that caused denials on purpose.
///
/// # Errors
/// If a node cannot be reached.
pub(crate) async fn clear_acl_logs(cluster: &Cluster) -> Result<()> {
    for (pod, node) in cluster.addresses().await? {
        acl_log(cluster, node, "RESET").await.with_context(|| pod)?;
    }
    Ok(())
}

/// Creates `LOG_READER_USER` on the node, and runs `ACL LOG <argument>` as that user.
async fn acl_log(cluster: &Cluster, node: SocketAddr, argument: &str) -> Result<Reply> {
    let access = cluster.access().await?;
    let mut connection = Connection::open(&access, node, DEFAULT_TIMEOUT).await?;
    let create_user = ["ACL", "SETUSER", LOG_READER_USER, "on", "nopass", "+acl|log"];
    let replies = connection
        .pipeline(
            &[&create_user, &["AUTH", LOG_READER_USER, "none"], &["ACL", "LOG", argument]],
            DEFAULT_TIMEOUT,
        )
        .await?;
    let last = replies.into_iter().next_back().context("no answer")?;
    ensure!(last.error().is_none(), "{:?}", last.error());
    Ok(last)
}

/// Checks that `user` has had no failed logins since the ACL logs were cleared.
///
/// # Errors
/// If a node logged a failed login or is unreachable.
pub(crate) async fn ensure_no_failed_logins(cluster: &Cluster, user: &str) -> Result<()> {
    for (pod, node) in cluster.addresses().await? {
        let log = acl_log(cluster, node, ALL_ENTRIES).await.with_context(|| pod.clone())?;
        let is_failed_login =
            |entry: &Reply| field(entry, "username") == Some(user) && is_auth_failure(entry);
        ensure!(
            !log.items().unwrap_or_default().iter().any(is_failed_login),
            "{pod} logged a failed login for {user}"
        );
    }
    Ok(())
}

/// Returns the user and the command of a log entry, if the user is one of the operator's.
///
/// Failed logins are ignored: during a rotation, the operator tries its new password and then the old
/// password on each new connection.
fn system_user_denial(entry: &Reply) -> Option<String> {
    let user = field(entry, "username").filter(|user| SYSTEM_USERS.contains(user))?;
    let reason = field(entry, "reason").filter(|_| !is_auth_failure(entry))?;
    Some(format!(
        "{} {} ({reason})",
        if user == OPERATOR_USER { "the operator" } else { user },
        field(entry, "object")?
    ))
}

/// Whether the entry records a failed login rather than a denied command.
fn is_auth_failure(entry: &Reply) -> bool {
    field(entry, "reason") == Some("auth")
}

fn field<'a>(entry: &'a Reply, name: &str) -> Option<&'a str> {
    let mut pairs = entry.items()?.chunks(2);
    pairs.find(|pair| pair.first().and_then(Reply::text) == Some(name))?.get(1)?.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(user: &str, reason: &str) -> Reply {
        let fields =
            ["count", "1", "reason", reason, "context", "toplevel", "object", "flushall", "username", user];
        Reply::Array(fields.iter().map(|w| Reply::Bulk(w.as_bytes().to_vec())).collect())
    }

    #[test]
    fn ignores_other_users_and_failed_logins() {
        assert_eq!(
            system_user_denial(&entry("_operator", "command")).as_deref(),
            Some("the operator flushall (command)")
        );
        assert_eq!(
            system_user_denial(&entry("_replication", "key")).as_deref(),
            Some("_replication flushall (key)")
        );
        assert_eq!(system_user_denial(&entry("_operator", "auth")), None);
        assert_eq!(system_user_denial(&entry("app", "command")), None);
        assert_eq!(system_user_denial(&Reply::Nil), None);
    }
}
