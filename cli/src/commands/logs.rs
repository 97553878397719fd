//! `logs`: prints all members' logs, prefixing each line with the Pod name.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use futures::{AsyncBufReadExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::api::LogParams;
use kube::{Api, ResourceExt as _};
use tokio::task::JoinSet;
use valkey_cluster_core::resources::labels;

use crate::connection::{Connection, describe_error};
use crate::operator;
use crate::render::operator_log::line_about_cluster;
use crate::terminal::{print_line, print_note};

/// Polling interval for new Pods.
const POD_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Number of log lines to search per operator Pod. Most lines are about other clusters.
const OPERATOR_LOG_LINES: i64 = 10_000;

/// Which log lines to show.
#[derive(Clone, Copy, Debug)]
pub struct LogSelection {
    /// Keep streaming, including from new Pods.
    pub follow: bool,
    /// Only the members of this shard.
    pub shard: Option<u16>,
    /// Number of recent lines per Pod.
    pub tail: i64,
    /// Include the operator's log lines for this cluster.
    pub operator: bool,
}

/// A Pod whose log could not be opened.
struct LogOpenError {
    uid: Option<String>,
    why: String,
}

/// Runs the command.
///
/// # Errors
/// If the cluster or its Pods cannot be read.
pub async fn run(connection: &Connection, name: &str, selection: LogSelection) -> Result<bool> {
    connection.cluster(name).await?;
    let (mut seen_pods, mut reported_errors, mut readers) =
        (BTreeSet::new(), BTreeSet::new(), JoinSet::new());
    if selection.operator {
        match operator::list_pods(connection).await {
            Ok((pods, pod_names)) => {
                let cluster_filter = (name.to_owned(), connection.namespace.clone());
                print_operator_tail(&pods, &pod_names, &cluster_filter, selection.tail).await;
                for pod in pod_names.into_iter().filter(|_| selection.follow) {
                    readers.spawn(print_pod_log(
                        pods.clone(),
                        pod,
                        None,
                        LogSelection { tail: 0, ..selection },
                        Some(cluster_filter.clone()),
                    ));
                }
            }
            Err(error) => print_note(format_args!("operator: {error:#}")),
        }
    }
    loop {
        for pod in connection.members(name).await? {
            let is_selected = labels::shard_and_index(&pod.name_any())
                .is_none_or(|(shard, _)| selection.shard.is_none_or(|only| only == shard.0));
            if is_selected && seen_pods.insert(pod.uid()) {
                readers.spawn(print_pod_log(connection.pods(), pod.name_any(), pod.uid(), selection, None));
            }
        }
        if !selection.follow {
            readers.join_all().await.into_iter().flatten().for_each(|failure| print_note(failure.why));
            return Ok(true);
        }
        tokio::time::sleep(POD_POLL_INTERVAL).await;
        // A container that is still being created has no log. Forget its Pod so that the next poll
        // retries it.
        while let Some(joined) = readers.try_join_next() {
            let Ok(Some(LogOpenError { uid, why })) = joined else { continue };
            seen_pods.remove(&uid);
            if reported_errors.insert(why.clone()) {
                print_note(why);
            }
        }
    }
}

/// Prints the latest log lines about a cluster from all operator Pods, in chronological order.
async fn print_operator_tail(
    pods: &Api<Pod>,
    names: &[String],
    (cluster, namespace): &(String, String),
    tail: i64,
) {
    let params = LogParams { tail_lines: Some(OPERATOR_LOG_LINES.max(tail)), ..LogParams::default() };
    let mut lines: Vec<(String, &String)> = Vec::new();
    for pod in names {
        match pods.logs(pod, &params).await {
            Ok(log) => lines.extend(
                log.lines().filter_map(|line| Some((line_about_cluster(line, cluster, namespace)?, pod))),
            ),
            Err(error) => print_note(format_args!("{pod}: {}", describe_error(&error, "get pods/log"))),
        }
    }
    lines.sort();
    let skipped = usize::try_from(tail).map_or(0, |tail| lines.len().saturating_sub(tail));
    lines.iter().skip(skipped).for_each(|(line, pod)| print_line(&format!("{pod}  {line}")));
}

/// Prints a Pod's log. For an operator Pod, `cluster_filter` is the cluster name and namespace to filter by.
/// Returns the failure if the log cannot be opened.
async fn print_pod_log(
    pods: Api<Pod>,
    pod: String,
    uid: Option<String>,
    selection: LogSelection,
    cluster_filter: Option<(String, String)>,
) -> Option<LogOpenError> {
    let params =
        LogParams { follow: selection.follow, tail_lines: Some(selection.tail), ..LogParams::default() };
    let mut lines = match pods.log_stream(&pod, &params).await {
        Ok(stream) => stream.lines(),
        Err(error) => {
            return Some(LogOpenError {
                uid,
                why: format!("{pod}: {}", describe_error(&error, "get pods/log")),
            });
        }
    };
    loop {
        match lines.try_next().await {
            Ok(Some(line)) => {
                let filtered = match &cluster_filter {
                    Some((cluster, namespace)) => line_about_cluster(&line, cluster, namespace),
                    None => Some(line),
                };
                if let Some(line) = filtered {
                    print_line(&format!("{pod}  {line}"));
                }
            }
            Ok(None) => return None,
            Err(error) => {
                print_note(format_args!("{pod}: {error}"));
                return None;
            }
        }
    }
}
