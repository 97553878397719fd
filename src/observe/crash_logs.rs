//! Reads the crash report from the log of a Pod whose server has exited, before that Pod is deleted. It is read in the
//! background, so that a slow kubelet cannot delay a repair.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use futures::AsyncReadExt as _;
use k8s_openapi::api::core::v1::Pod as KubePod;
use kube::Api;
use kube::api::LogParams;
use tracing::Instrument as _;

use crate::model::crash::{CrashLog, CrashReport, SIGKILL, signal_of};
use crate::model::{Moment, Phase, Pod, PodName};
use crate::resources::pod::plan::SERVER;
use crate::state::CrashLogs;
use crate::state::context::Ctx;
use crate::valkey::protocol::crash_report::last_crash_report;

/// How long reading may delay the Pod's deletion.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long before the exit the report can begin.
const MAX_REPORT_TIME: Duration = Duration::from_mins(1);
/// The most bytes to read. The stack trace comes before the long parts of a report.
const MAX_BYTES: i64 = 1 << 20;

/// Adds what is known about each crashed Pod's log, and starts reading those that are new.
pub(super) fn add_crash_logs(
    ctx: &Ctx,
    namespace: &str,
    pods: &mut BTreeMap<PodName, Pod>,
    logs: &mut CrashLogs,
) {
    logs.retain(|uid, _| pods.values().any(|pod| pod.uid == *uid));
    // A standby neither writes the status nor deletes Pods.
    for pod in pods.values_mut().filter(|_| ctx.leadership.holds_lease()) {
        let (Phase::Finished { at, .. }, Some(code)) = (pod.phase, pod.exit_code) else { continue };
        if code == 0 || signal_of(code) == Some(SIGKILL) {
            continue;
        }
        let log = logs.entry(pod.uid.clone()).or_insert_with(|| {
            start_reading(Api::namespaced(ctx.clients.api.clone(), namespace), pod.name.clone(), at)
        });
        pod.crash_log = log.get().cloned().unwrap_or(CrashLog::Reading);
        if let (CrashLog::Read(report), Some(problem)) = (&pod.crash_log, &mut pod.problem) {
            problem.message.clone_from(&report.cause);
        }
    }
}

fn start_reading(api: Api<KubePod>, pod: PodName, exited_at: Moment) -> Arc<OnceLock<CrashLog>> {
    let log = Arc::new(OnceLock::new());
    let shared = Arc::clone(&log);
    let read = async move {
        let result = tokio::time::timeout(TIMEOUT, read_report(&api, &pod, exited_at)).await;
        let report = result.unwrap_or_else(|elapsed| Err(elapsed.into())).unwrap_or_else(|error| {
            tracing::warn!(%pod, %error, "failed to read the crash report; this requires get on pods/log");
            None
        });
        shared.get_or_init(|| report.map_or_default(CrashLog::Read));
    };
    tokio::spawn(read.in_current_span());
    log
}

async fn read_report(api: &Api<KubePod>, pod: &PodName, exited_at: Moment) -> Result<Option<CrashReport>> {
    let params = LogParams {
        container: Some(SERVER.to_owned()),
        since_time: jiff::Timestamp::from_millisecond((exited_at - MAX_REPORT_TIME).0).ok(),
        limit_bytes: Some(MAX_BYTES),
        ..LogParams::default()
    };
    // Arguments in the report need not be UTF-8.
    let mut bytes = Vec::new();
    pin!(api.log_stream(pod.as_str(), &params).await?).read_to_end(&mut bytes).await?;
    Ok(last_crash_report(&String::from_utf8_lossy(&bytes)))
}
