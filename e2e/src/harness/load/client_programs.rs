//! Test applications that connect over TLS using public client libraries, configured as the manual
//! recommends. Each verifies its own writes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use sandbox::Sandbox;
use sandbox::command::last_lines;
use tokio::io::{AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

use crate::harness::load::client_library::{
    GO, GO_BUILD, Library, NODE, NPM_INSTALL, PIP_INSTALL, PYTHON, Process, files,
};
use crate::harness::wait::eventually;

/// Timeout for a program's report. The final report requires reading back every key, and each read may
/// be retried for a few seconds.
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// Number of log lines to show if a program exits unexpectedly.
const LOG_TAIL_LINES: usize = 10;

pub(crate) const LIBRARIES: [Library; 3] = [
    Library {
        name: "valkey-py",
        language: PYTHON,
        build: PIP_INSTALL,
        run: "exec python3 main.py",
        files: files!("valkey-py": "main.py" "requirements.txt"),
    },
    Library {
        name: "go-redis",
        language: GO,
        build: GO_BUILD,
        run: "exec ./load",
        files: files!("go-redis": "main.go" "go.mod" "go.sum"),
    },
    Library {
        name: "ioredis",
        language: NODE,
        build: NPM_INSTALL,
        run: "exec node main.mjs",
        files: files!("ioredis": "main.mjs" "package.json" "package-lock.json"),
    },
];

/// An application's statistics for one reporting period.
#[derive(Clone, Default, Debug, serde::Deserialize)]
pub(crate) struct ClientStats {
    /// Acknowledged writes.
    pub(crate) writes: u64,
    /// Acknowledged writes that a later read did not find.
    pub(crate) lost: u64,
    /// How often the library returned each error.
    pub(crate) errors: BTreeMap<String, u64>,
    /// The longest time until a command succeeded, in milliseconds.
    pub(crate) longest_ms: u64,
}

impl ClientStats {
    /// Merges in the statistics of a later period.
    fn add(&mut self, later: Self) {
        self.writes += later.writes;
        self.lost += later.lost;
        self.longest_ms = self.longest_ms.max(later.longest_ms);
        for (error, count) in later.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// A running program, which is killed on drop. It answers each line on its stdin with a report: one line
/// of JSON with its `ClientStats`. When its stdin is closed, it sends a final report and exits.
pub(crate) struct Application {
    /// The name of the client library.
    pub(crate) name: &'static str,
    log: PathBuf,
    process: Child,
    input: Option<ChildStdin>,
    output: Lines<BufReader<ChildStdout>>,
}

impl Application {
    /// Starts the program built in the directory `program`, in a worker's network. It connects to the
    /// Service `host`, verifies host names, and trusts the CA `ca`.
    ///
    /// # Errors
    /// If it cannot be started.
    pub(crate) fn start(
        library: &Library,
        sandbox: &Sandbox,
        program: &Path,
        host: &str,
        ca: &str,
    ) -> Result<Self> {
        let worker = sandbox.workers().next().context("the sandbox has no worker")?;
        let mut shell = sandbox.command_in_worker(worker, "sh")?;
        shell.env("HOST", host).env("CA", ca).env_remove("VALKEY_USER").env_remove("VALKEY_PASSWORD");
        Self::start_in(library, shell, sandbox, program)
    }

    /// Starts the program using `shell`, which determines its network namespace and environment.
    ///
    /// # Errors
    /// If it cannot be started.
    pub(crate) fn start_in(
        library: &Library,
        shell: Command,
        sandbox: &Sandbox,
        program: &Path,
    ) -> Result<Self> {
        let log = sandbox.instance().path(format!("client-{}.log", library.name));
        let Process { child, input, output } = library.spawn(shell, program, &log)?;
        Ok(Self { name: library.name, log, input: Some(input), output, process: child })
    }

    /// Waits for `writes` more writes, then returns the statistics since the last call.
    ///
    /// # Errors
    /// If the program has exited, or does not complete the writes within `limit`.
    pub(crate) async fn stats_after(&mut self, writes: u64, limit: Duration) -> Result<ClientStats> {
        let mut sum = self.request_report().await?;
        let (name, target) = (self.name, sum.writes + writes);
        eventually(&format!("{name} to write {writes} times"), limit, async || {
            sum.add(self.request_report().await?);
            ensure!(sum.writes >= target, "{name}: {sum:?}");
            Ok(())
        })
        .await?;
        Ok(sum)
    }

    /// Stops writing, reads back all keys, and returns the statistics since the last call.
    ///
    /// # Errors
    /// If the program has already exited, or cannot read all keys within a minute.
    pub(crate) async fn end(mut self) -> Result<ClientStats> {
        drop(self.input.take());
        let last = self.read_report().await?;
        tokio::time::timeout(REPLY_TIMEOUT, self.process.wait()).await??;
        Ok(last)
    }

    async fn request_report(&mut self) -> Result<ClientStats> {
        if let Some(input) = &mut self.input {
            // If the program has exited, the read below reports the error.
            let _ = input.write_all(b"\n").await;
        }
        self.read_report().await
    }

    async fn read_report(&mut self) -> Result<ClientStats> {
        let line = tokio::time::timeout(REPLY_TIMEOUT, self.output.next_line()).await;
        let Ok(Ok(Some(line))) = line else {
            let log = fs::read_to_string(&self.log)?;
            bail!(
                "the {} client is unresponsive:\n{}",
                self.name,
                last_lines(&log, LOG_TAIL_LINES).join("\n")
            );
        };
        Ok(serde_json::from_str(&line)?)
    }
}
