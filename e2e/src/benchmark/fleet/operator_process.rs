//! Runs the operator binary against a simulated API server and reads its resource usage.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use simulation::api_server::ApiServer;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

/// Number of log lines to show on failure.
const LOG_TAIL_LINES: usize = 30;

/// A running operator. It is killed when it is dropped.
pub(super) struct OperatorProcess {
    child: Child,
    dir: TempDir,
    _api_server: JoinSet<()>,
}

impl OperatorProcess {
    /// Starts the operator with default limits and without leader election.
    pub(super) async fn start(program: &Path, api: &ApiServer) -> Result<Self> {
        let (listener, dir) = (TcpListener::bind("127.0.0.1:0").await?, TempDir::new()?);
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "x",
            "clusters": [{ "name": "x", "cluster": { "server": format!("http://{}", listener.local_addr()?) } }],
            "contexts": [{ "name": "x", "context": { "cluster": "x", "user": "x" } }],
            "users": [{ "name": "x", "user": {} }],
        });
        let kubeconfig = dir.path().join("kubeconfig");
        fs::write(&kubeconfig, config.to_string())?;
        let child = Command::new(program)
            .args(["--no-lease", "--identity", "benchmark", "--listen", "127.0.0.1:0"])
            .env_clear()
            .env("KUBECONFIG", kubeconfig)
            .stdin(Stdio::null())
            .stderr(File::create(dir.path().join("log"))?)
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self { child, dir, _api_server: JoinSet::from_iter([api.clone().listen(listener)]) })
    }

    /// Returns the peak resident memory in MiB, including the binary's mapped pages.
    pub(super) fn peak_mebibytes(&self) -> Result<f64> {
        let status = self.read_proc("status")?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
        Ok(peak.context("the kernel reports no VmHWM")?.parse::<f64>()? / 1024.0)
    }

    /// Returns the CPU time used, in seconds. The kernel reports hundredths of a second (see
    /// `proc_pid_stat`).
    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        let stat = self.read_proc("stat")?;
        let (_, after_name) = stat.rsplit_once(')').context("the kernel reports no name")?;
        // `utime` and `stime` are the 12th and 13th fields after the process name.
        let user_and_system = after_name.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
        Ok(user_and_system.sum::<Result<f64, _>>()? / 100.0)
    }

    /// Returns the namespaces of the clusters for which a reconciliation has found nothing to do.
    pub(super) fn idle_namespaces(&self) -> BTreeSet<String> {
        self.log()
            .lines()
            .filter(|line| line.contains("nothing to do"))
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter_map(|entry| entry.pointer("/span/namespace").map(Value::to_string))
            .collect()
    }

    /// Returns the tail of the operator's log.
    pub(super) fn log_tail(&self) -> String {
        let log = self.log();
        let skipped_lines = log.lines().count().saturating_sub(LOG_TAIL_LINES);
        log.lines().skip(skipped_lines).collect::<Vec<_>>().join("\n")
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn read_proc(&self, file: &str) -> Result<String> {
        let id = self.child.id().context("the operator has exited")?;
        Ok(fs::read_to_string(format!("/proc/{id}/{file}"))?)
    }
}
