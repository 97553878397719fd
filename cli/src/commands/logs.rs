//! `logs`: prints all members' logs, prefixing each line with the Pod name. The stack traces of Pods that have crashed
//! come from the status.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::{AsyncBufReadExt as _, AsyncReadExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::api::LogParams;
use kube::{Api, ResourceExt as _};
use tokio::task::JoinSet;
use valkey_cluster_core::protocol::crash_report::without_user_data;
use valkey_cluster_core::resources::labels;

use crate::connection::{Connection, describe_error};
use crate::operator;
use crate::render::history::stack_traces;
use crate::render::operator_log::line_about_cluster;
use crate::terminal::{print_line, print_note};

/// Polling interval for new Pods.
const POD_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Number of log lines to search per operator Pod. Most lines are about other clusters.
const OPERATOR_LOG_LINES: i64 = 10_000;

/// How many more lines to read from a member than are shown. A crash report has about 500, and is shortened to 20.
const CRASH_REPORT_LINES: i64 = 2_000;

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
    for line in stack_traces(&connection.cluster(name).await?, selection.shard) {
        print_line(&line);
    }
    let (mut seen_pods, mut reported_errors, mut readers) =
        (BTreeSet::new(), BTreeSet::new(), JoinSet::new());
    if selection.operator {
        match operator::list_pods(connection).await {
            Ok((pods, pod_names)) => {
                let cluster_filter = (name.to_owned(), connection.namespace.clone());
                print_operator_tail(&pods, &pod_names, &cluster_filter, selection.tail).await;
                for pod in pod_names.into_iter().filter(|_| selection.follow) {
                    readers.spawn(follow_log(pods.clone(), pod, None, 0, Some(cluster_filter.clone())));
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
                if selection.follow {
                    readers.spawn(follow_log(
                        connection.pods(),
                        pod.name_any(),
                        pod.uid(),
                        selection.tail,
                        None,
                    ));
                } else {
                    readers.spawn(print_member_tail(connection.pods(), pod.name_any(), selection.tail));
                }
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

/// Prints the end of a member's log, with any crash report shortened. Returns the failure if the log cannot be read.
async fn print_member_tail(pods: Api<Pod>, pod: String, tail: i64) -> Option<LogOpenError> {
    let tail_lines = Some(tail.saturating_add(CRASH_REPORT_LINES));
    let log = match read_log(&pods, &pod, &LogParams { tail_lines, ..LogParams::default() }).await {
        Ok(log) => log,
        Err(error) => return Some(LogOpenError { uid: None, why: format!("{pod}: {error}") }),
    };
    let skipped = usize::try_from(tail).map_or(0, |tail| log.lines().count().saturating_sub(tail));
    log.lines().skip(skipped).for_each(|line| print_line(&format!("{pod}  {line}")));
    None
}

/// Reads a Pod's log, and keeps only the cause and stack trace of any crash report in it.
///
/// # Errors
/// If the log cannot be read.
pub(super) async fn read_log(pods: &Api<Pod>, pod: &str, params: &LogParams) -> Result<String> {
    let stream = pods
        .log_stream(pod, params)
        .await
        .map_err(|error| anyhow!(describe_error(&error, "get pods/log")))?;
    let mut bytes = Vec::new();
    pin!(stream).read_to_end(&mut bytes).await?;
    Ok(without_user_data(&String::from_utf8_lossy(&bytes)))
}

/// Streams a Pod's log. For an operator Pod, `cluster_filter` is the cluster name and namespace to filter by.
/// Returns the failure if the log cannot be opened.
async fn follow_log(
    pods: Api<Pod>,
    pod: String,
    uid: Option<String>,
    tail: i64,
    cluster_filter: Option<(String, String)>,
) -> Option<LogOpenError> {
    let params = LogParams { follow: true, tail_lines: Some(tail), ..LogParams::default() };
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
