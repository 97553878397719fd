//! Scrapes the operator's metrics, for example to check that a planned change caused no failures.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use ledger::resp::Connector;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use valkey_cluster_operator::installation::HTTP_PORT;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};

/// Timeout for reading an HTTP response.
const READ_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Fetches `path` from each operator Pod and returns the responses by Pod name.
///
/// # Errors
/// If a Pod does not serve it.
pub(crate) async fn pages_by_pod(context: &TestContext, path: &str) -> Result<BTreeMap<String, String>> {
    let connector = context.kubernetes().access(operator_install::NAMESPACE).connector;
    let mut pages = BTreeMap::new();
    for pod in operator_install::operator_pods(&context.client).await? {
        let name = pod.name_any();
        let ip = pod.status.and_then(|s| s.pod_ip).with_context(|| format!("{name} has no address"))?;
        let address = SocketAddr::new(ip.parse()?, u16::try_from(HTTP_PORT)?);
        let text = http_get(&connector, address, path).await.with_context(|| name.clone())?;
        pages.insert(name, text);
    }
    Ok(pages)
}

/// Returns, per Pod, the sum of the series that contain every string in `patterns`.
pub(crate) async fn counts_by_pod(context: &TestContext, patterns: &[&str]) -> Result<BTreeMap<String, u64>> {
    let sum = |page: &str| {
        let lines = page.lines().filter(|line| patterns.iter().all(|pattern| line.contains(pattern)));
        lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
    };
    Ok(pages_by_pod(context, "/metrics").await?.into_iter().map(|(pod, page)| (pod, sum(&page))).collect())
}

/// Waits until the leader and the standby have both read the cluster's current state, changing an annotation to
/// trigger reconciliations. No other cluster may exist, because the metric counts the observations of all clusters.
pub(crate) async fn wait_until_observed(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let series = ["valkey_operator_reconcile_part_duration_seconds_count", r#"part="observe""#];
    let counts = async || counts_by_pod(context, &series).await;
    let before = eventually("the operator's metrics", DEFAULT_TIMEOUT, counts).await?;
    eventually("every operator Pod to observe the cluster", DEFAULT_TIMEOUT, async || {
        let trigger = json!({ "metadata": { "annotations": { "e2e": rand::random::<u64>().to_string() } } });
        cluster.api().patch(&cluster.name, &PatchParams::default(), &Patch::Merge(trigger)).await?;
        for (pod, count) in counts().await? {
            // Require two more observations, because the first may have started before this function was
            // called.
            ensure!(count >= before.get(&pod).unwrap_or(&0) + 2, "{pod} has {count} observations");
        }
        Ok(())
    })
    .await
}

/// Number of failed steps and reconciliations, by operator Pod and metric series.
pub(crate) struct FailureCounts(BTreeMap<String, u64>);

impl FailureCounts {
    /// Reads the current failure counts.
    ///
    /// # Errors
    /// If an operator Pod does not serve its metrics.
    pub(crate) async fn snapshot(context: &TestContext) -> Result<Self> {
        let mut counts = BTreeMap::new();
        for (name, text) in pages_by_pod(context, "/metrics").await? {
            let failed = text.lines().filter_map(failure_series);
            counts.extend(failed.map(|(series, count)| (format!("{name} {series}"), count)));
        }
        Ok(Self(counts))
    }

    /// Checks that there were no failures since these counts were read. Failures are expected, and ignored,
    /// in series that contain the text `except`. The check is skipped unless the operator is dedicated to the
    /// tests, because the counters cover all clusters.
    ///
    /// # Errors
    /// If there were unexpected failures. The error lists their series.
    pub(crate) async fn ensure_none_since(
        &self,
        context: &TestContext,
        what: &str,
        except: Option<&str>,
    ) -> Result<()> {
        let now = Self::snapshot(context).await?.0;
        let before = |series: &String| self.0.get(series).copied().unwrap_or_default();
        let increases = now.iter().map(|(series, count)| (series, count.saturating_sub(before(series))));
        let (expected, unexpected): (Vec<_>, Vec<_>) = increases
            .filter(|(_, count)| *count > 0)
            .partition(|(series, _)| except.is_some_and(|pattern| series.contains(pattern)));
        let sum = |all: &[(&String, u64)]| all.iter().map(|(_, count)| count).sum::<u64>();
        let expected = except.map_or_default(|pattern| {
            format!(", plus {} expected failures matching {pattern}", sum(&expected))
        });
        context.say(format_args!("{what}: {} failed operator commands{expected}", sum(&unexpected)));
        if let Err(why) =
            context.require_dedicated_operator("reads failure counters that cover all clusters").await
        {
            context.skip_part(&format!("{what}: the check for failed operator commands"), &why);
            return Ok(());
        }
        ensure!(unexpected.is_empty(), "{what}: the operator recorded failures: {unexpected:?}");
        Ok(())
    }
}

/// Parses a metrics line into its series and value if it is a failure counter. `not_leading` is
/// excluded, because it only means that the Pod is on standby.
fn failure_series(line: &str) -> Option<(&str, u64)> {
    let (series, count) = line.rsplit_once(' ')?;
    let is_failed_step =
        series.starts_with("valkey_operator_steps_total{") && series.contains(r#"outcome="failed""#);
    let is_reconcile_error = series.starts_with("valkey_operator_reconcile_errors_total{")
        && !series.contains(r#"reason="not_leading""#);
    (is_failed_step || is_reconcile_error).then_some((series, count.trim().parse().ok()?))
}

/// Sends an HTTP GET request and returns the raw response.
///
/// # Errors
/// If the request fails or times out, or the status is not 200.
pub(crate) async fn http_get(connector: &Connector, address: SocketAddr, path: &str) -> Result<String> {
    let mut socket = connector(address).await?;
    socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    let mut text = String::new();
    tokio::time::timeout(READ_TIMEOUT, socket.read_to_string(&mut text))
        .await
        .context("timed out reading the response")??;
    ensure!(text.starts_with("HTTP/1.0 200"), "unexpected HTTP response: {text:?}");
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::failure_series;

    #[test]
    fn counts_only_failure_series() {
        let step =
            |outcome: &str| format!(r#"valkey_operator_steps_total{{outcome="{outcome}",step="Meet"}} 3"#);
        let pass = |reason: &str| format!(r#"valkey_operator_reconcile_errors_total{{reason="{reason}"}} 2"#);
        let counts = [step("failed"), step("done"), step("stale"), pass("valkey"), pass("not_leading")]
            .map(|line| failure_series(&line).map(|(_, count)| count));
        assert_eq!(counts, [Some(3), None, None, Some(2), None]);
        assert_eq!(failure_series("# TYPE valkey_operator_steps_total counter"), None);
    }
}
