//! Runs the write checker (a test client that detects lost writes and outages) as a Pod next to the nodes, so that it
//! measures what a client in the Kubernetes cluster sees.
//!
//! This module creates and deletes the Pod, sends commands to its standard input, and reads the report from its
//! output. The write checker's binary is called `ledger`, and each of its sequential writers is a *lane*.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::api::core::v1::{ContainerStateTerminated, Pod};
use kube::Api;
use kube::api::{AttachParams, DeleteParams, LogParams, PostParams};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};

use super::{ExternalCluster, PullFailure};
use ledger::{WriteReport, client_lanes};
use sandbox::command::last_lines;

/// The key and value of the label on a write checker's Pod.
pub(crate) const WRITE_CHECKER_LABEL: (&str, &str) = ("app.kubernetes.io/name", "valkey-ledger");
const CONTAINER: &str = "ledger";
/// Timeout for scheduling the Pod, pulling its image and starting it. The registry may be slow.
const START_TIMEOUT: Duration = Duration::from_mins(3);
/// Timeout for the reply to a `flowing` command, which waits until writes are being acknowledged. The write
/// checker itself gives up after 30 s and lists the stalled lanes.
const FLOWING_TIMEOUT: Duration = Duration::from_secs(45);
/// Timeout for the write checker to exit. Reading the writes back takes at most ten seconds.
const EXIT_TIMEOUT: Duration = Duration::from_mins(1);
/// Seconds after which an abandoned write checker is terminated. No scenario runs this long.
const ACTIVE_DEADLINE_SECONDS: i64 = 3600;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Exit codes that come with a report: 0 for success, 3 if a limit was exceeded.
const REPORT_EXIT_CODES: [i32; 2] = [0, 3];
/// Number of log lines to show if the write checker fails to run.
const LOG_TAIL_LINES: usize = 8;

/// A write checker that runs as a Pod.
pub struct WriteCheckerPod {
    pods: Api<Pod>,
    name: String,
    image: String,
    /// Lines to write to standard input.
    commands: mpsc::UnboundedSender<String>,
    /// Lines read from standard error, which carries the replies to commands.
    stderr_lines: Mutex<mpsc::UnboundedReceiver<String>>,
    /// Lines read from standard output, which carries the final report.
    stdout_lines: mpsc::UnboundedReceiver<String>,
    next_request_id: AtomicUsize,
}

impl WriteCheckerPod {
    /// Starts the write checker in `namespace`, connected to `nodes`. A write counts as acknowledged
    /// once `copies` replicas also have it.
    ///
    /// # Errors
    /// If the Pod does not run in time. The error gives the reason, and what to do about an image
    /// that cannot be pulled.
    pub async fn start(
        external: &ExternalCluster,
        namespace: &str,
        nodes: &[SocketAddr],
        copies: u16,
    ) -> Result<Self> {
        let pods: Api<Pod> = Api::namespaced(external.client(), namespace);
        let name = format!("ledger-{:08x}", rand::random::<u32>());
        pods.create(&PostParams::default(), &pod(&name, external.ledger_image(), nodes, copies)?).await?;
        let (commands, pending_commands) = mpsc::unbounded_channel();
        let (stderr_sender, stderr_lines) = mpsc::unbounded_channel();
        let (stdout_sender, stdout_lines) = mpsc::unbounded_channel();
        let image = external.ledger_image().to_owned();
        let this = Self {
            pods,
            name,
            image,
            commands,
            stderr_lines: Mutex::new(stderr_lines),
            stdout_lines,
            next_request_id: AtomicUsize::new(0),
        };
        let wait_and_attach = async {
            this.wait_until_running(external).await?;
            this.attach(pending_commands, stdout_sender, stderr_sender).await
        };
        if let Err(error) = wait_and_attach.await {
            this.remove().await;
            return Err(error);
        }
        Ok(this)
    }

    async fn wait_until_running(&self, external: &ExternalCluster) -> Result<()> {
        let began = Instant::now();
        loop {
            let pod = self.pods.get(&self.name).await?;
            if let Some(failure) = PullFailure::of(&pod) {
                bail!(failure.advice(external.context(), "--ledger-image"));
            }
            let status = pod.status.unwrap_or_default();
            match status.phase.as_deref() {
                Some("Running") => return Ok(()),
                Some("Succeeded" | "Failed") => {
                    bail!("the write checker exited immediately: {}", self.log_excerpt().await)
                }
                phase => ensure!(
                    began.elapsed() < START_TIMEOUT,
                    "the write checker Pod {} is still {} after {} s: {}",
                    self.name,
                    phase.unwrap_or("unknown"),
                    START_TIMEOUT.as_secs(),
                    serde_json::to_string(&status.conditions)?
                ),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn attach(
        &self,
        mut pending_commands: mpsc::UnboundedReceiver<String>,
        stdout_sender: mpsc::UnboundedSender<String>,
        stderr_sender: mpsc::UnboundedSender<String>,
    ) -> Result<()> {
        let params = AttachParams::default().container(CONTAINER).stdin(true).stdout(true).stderr(true);
        let mut attached =
            self.pods.attach(&self.name, &params).await.context("attach to the write checker's Pod")?;
        let mut stdin = attached.stdin().context("no standard input")?;
        let (stdout, stderr) = (attached.stdout(), attached.stderr());
        tokio::spawn(forward_lines(stdout.context("no standard output")?, stdout_sender));
        tokio::spawn(forward_lines(stderr.context("no standard error")?, stderr_sender));
        tokio::spawn(async move {
            while let Some(command) = pending_commands.recv().await {
                if write_line(&mut stdin, &command).await.is_err() {
                    break;
                }
            }
            drop(attached);
        });
        Ok(())
    }

    /// Adds a named timestamp to the report.
    pub fn mark(&self, name: &str) {
        self.send(format!("mark {name}"));
    }

    /// Waits until every plain lane (one that uses no client library) has an acknowledged write that was
    /// sent after this call.
    ///
    /// # Errors
    /// If any lanes are stalled (the error lists them), or the write checker is unresponsive.
    pub async fn wait_for_acks(&self) -> Result<()> {
        let request_id = self.next_request_id.fetch_add(1, Ordering::Relaxed);
        let mut stderr_lines = self.stderr_lines.lock().await;
        self.send(format!("flowing {request_id}"));
        let (success_line, failure_prefix) =
            (format!("flowing {request_id}"), format!("not flowing {request_id}: "));
        let read_reply = async {
            while let Some(line) = stderr_lines.recv().await {
                if line == success_line {
                    return Ok(());
                }
                if let Some(why) = line.strip_prefix(&failure_prefix) {
                    bail!(why.to_owned());
                }
                ensure!(
                    !line.starts_with("unknown command"),
                    "the write checker image {} is older than this binary: rebuild it and load it \
                     onto the workers",
                    self.image
                );
            }
            bail!(
                "lost the connection to the write checker Pod; its log ends with: {}",
                self.log_excerpt().await
            )
        };
        timeout(FLOWING_TIMEOUT, read_reply).await.with_context(|| {
            format!("the write checker Pod did not reply within {} s", FLOWING_TIMEOUT.as_secs())
        })?
    }

    /// Stops the write checker and returns its report.
    ///
    /// # Errors
    /// If the write checker fails, does not exit, or produces no report.
    pub async fn stop(mut self) -> Result<WriteReport> {
        self.send("stop".to_owned());
        let report = self.report().await;
        self.remove().await;
        report
    }

    async fn report(&mut self) -> Result<WriteReport> {
        let terminated = timeout(EXIT_TIMEOUT, self.wait_for_exit()).await.with_context(|| {
            format!("the write checker Pod did not exit within {} s", EXIT_TIMEOUT.as_secs())
        })??;
        let log = self.log().await?;
        ensure!(
            REPORT_EXIT_CODES.contains(&terminated.exit_code),
            "the write checker exited with code {}: {}",
            terminated.exit_code,
            last_lines(&log, LOG_TAIL_LINES).join("; ")
        );
        // Prefer the attached stdout. The container log splits long lines into 16 KiB chunks and may
        // interleave stderr between them, so it is only a fallback in case the connection closed early.
        let report_line = timeout(EXIT_TIMEOUT, self.stdout_lines.recv()).await.ok().flatten();
        if let Some(Ok(report)) = report_line.as_deref().map(serde_json::from_str) {
            return Ok(report);
        }
        let line = log.lines().rev().find(|line| line.starts_with('{'));
        let line = line.with_context(|| {
            format!("no report in the write checker's log: {}", last_lines(&log, LOG_TAIL_LINES).join("; "))
        })?;
        serde_json::from_str(line).context("parse the report in the write checker's log")
    }

    async fn wait_for_exit(&self) -> Result<ContainerStateTerminated> {
        loop {
            let status = self.pods.get(&self.name).await?.status.unwrap_or_default();
            let containers = status.container_statuses.unwrap_or_default();
            let terminated = containers.into_iter().find_map(|container| container.state?.terminated);
            if let Some(terminated) = terminated {
                return Ok(terminated);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn send(&self, command: String) {
        // Ignore a closed standard input here. The next wait for a reply reports the error.
        let _ = self.commands.send(command);
    }

    async fn log(&self) -> Result<String> {
        let params = LogParams { container: Some(CONTAINER.to_owned()), ..LogParams::default() };
        self.pods.logs(&self.name, &params).await.context("read the write checker's log")
    }

    async fn log_excerpt(&self) -> String {
        match self.log().await {
            Ok(log) => last_lines(&log, LOG_TAIL_LINES).join("; "),
            Err(error) => format!("{error:#}"),
        }
    }

    /// Deletes the Pod. Errors are ignored, because its namespace is deleted soon afterwards.
    async fn remove(&self) {
        let _ = self.pods.delete(&self.name, &DeleteParams::default().grace_period(0)).await;
    }
}

/// Returns a Pod that the strictest Pod Security Standard admits.
fn pod(name: &str, image: &str, nodes: &[SocketAddr], copies: u16) -> Result<Pod> {
    let seeds: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let security = json!({ "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
        "capabilities": { "drop": ["ALL"] } });
    let count_flags = [format!("--client-lanes={}", client_lanes(copies)), format!("--copies={copies}")];
    let [lanes, copies] = &count_flags;
    let args = ["--seeds", &seeds.join(","), lanes, copies, "--stdin", "--json", "-"];
    let container = json!({ "name": CONTAINER, "image": image, "imagePullPolicy": "IfNotPresent",
        "args": args, "stdin": true, "securityContext": security });
    let spec = json!({ "restartPolicy": "Never", "activeDeadlineSeconds": ACTIVE_DEADLINE_SECONDS, "containers": [container],
        "automountServiceAccountToken": false, "enableServiceLinks": false, "terminationGracePeriodSeconds": 1,
        "securityContext": { "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" } } });
    let labels = json!({ WRITE_CHECKER_LABEL.0: WRITE_CHECKER_LABEL.1 });
    Ok(serde_json::from_value(json!({ "metadata": { "name": name, "labels": labels }, "spec": spec }))?)
}

async fn write_line(stdin: &mut (impl AsyncWrite + Unpin), command: &str) -> std::io::Result<()> {
    stdin.write_all(format!("{command}\n").as_bytes()).await?;
    stdin.flush().await
}

async fn forward_lines(stream: impl AsyncRead + Unpin, lines: mpsc::UnboundedSender<String>) {
    let mut stream = BufReader::new(stream).lines();
    while let Ok(Some(line)) = stream.next_line().await {
        // The receiver is gone when no more replies are expected.
        let _ = lines.send(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_has_all_seeds_and_no_token() {
        let nodes = ["10.1.0.1:6379", "10.1.0.2:6379"].map(|node| node.parse().unwrap());
        let pod = pod("ledger-1", "localhost/valkey-ledger:dev", &nodes, 0).unwrap();
        let spec = pod.spec.unwrap();
        assert_eq!(spec.automount_service_account_token, Some(false));
        let args = spec.containers[0].args.clone().unwrap();
        let lanes = format!("--client-lanes={}", client_lanes(0));
        let seeds = "10.1.0.1:6379,10.1.0.2:6379";
        assert_eq!(args, ["--seeds", seeds, &lanes, "--copies=0", "--stdin", "--json", "-"]);
    }
}
