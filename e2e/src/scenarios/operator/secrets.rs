//! Checks that no password leaks into the operator's log, events, or a cluster's non-Secret objects.

use anyhow::{Result, ensure};
use valkey_cluster_operator::resources::Credentials;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install;
use crate::harness::valkey_cluster::Cluster;

/// The minimum length of a secret to search for. Shorter secrets could match unrelated text by chance.
const MIN_SECRET_LENGTH: usize = 12;
/// The resources that a user without Secret access can read.
const READABLE_RESOURCES: &str = "vkc,pods,services,configmaps,events";

/// Searches for these secrets, and for the passwords of the cluster's system users.
///
/// # Errors
/// If a secret is found. The error says where, but does not include the secret.
pub(crate) async fn check_no_secret_leaks(
    context: &TestContext,
    cluster: &Cluster,
    extra_secrets: &[String],
) -> Result<()> {
    let credentials = Credentials::from_secret(&cluster.secret().await?).map_err(anyhow::Error::msg)?;
    let system = [credentials.operator, credentials.replication, credentials.exporter];
    let secrets: Vec<&String> = system.iter().chain(extra_secrets).collect();
    ensure!(
        secrets.iter().all(|secret| secret.len() >= MIN_SECRET_LENGTH),
        "a secret is too short to search for reliably"
    );
    let log = context
        .kubectl(&["logs", "-n", operator_install::NAMESPACE, "-l", operator_install::SELECTOR, "--tail=-1"])
        .await?;
    ensure!(log.contains(&cluster.namespace), "the operator's log does not mention {}", cluster.namespace);
    let args = ["get", "-n", &cluster.namespace, READABLE_RESOURCES, "-o", "json", "--show-managed-fields"];
    let objects = context.kubectl(&args).await?;
    for (place, text) in [("the operator's log", log), (READABLE_RESOURCES, objects)] {
        let leaked = secrets.iter().filter(|secret| text.contains(secret.as_str())).count();
        ensure!(leaked == 0, "{leaked} of {} secrets leaked into {place}", secrets.len());
    }
    context.say(format_args!(
        "none of the {} secrets appears in the operator's log or in {READABLE_RESOURCES}",
        secrets.len()
    ));
    Ok(())
}
