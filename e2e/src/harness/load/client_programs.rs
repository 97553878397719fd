//! Applications that use a cluster by TLS through public client libraries, with the settings of the
//! manual. They write and verify by themselves.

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

/// Limit for an answer. The last one comes after a read of all keys, and each of them may be
/// repeated for some seconds.
const ANSWER: Duration = Duration::from_mins(1);
/// How many of its last lines of output are shown of a program that has ended.
const SHOWN: usize = 10;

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

/// What an application has noticed in some time.
#[derive(Clone, Default, Debug, serde::Deserialize)]
pub(crate) struct ClientFigures {
    /// Acknowledged writes.
    pub(crate) writes: u64,
    /// Acknowledged writes that a later read did not find.
    pub(crate) lost: u64,
    /// How often the library returned each error.
    pub(crate) errors: BTreeMap<String, u64>,
    /// The longest time until a command succeeded, in milliseconds.
    pub(crate) longest_ms: u64,
}

impl ClientFigures {
    /// Adds what was noticed later.
    fn add(&mut self, later: Self) {
        self.writes += later.writes;
        self.lost += later.lost;
        self.longest_ms = self.longest_ms.max(later.longest_ms);
        for (error, count) in later.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// A running program. It ends on drop.
pub(crate) struct Application {
    /// The name of its library.
    pub(crate) name: &'static str,
    log: PathBuf,
    process: Child,
    input: Option<ChildStdin>,
    output: Lines<BufReader<ChildStdout>>,
}

impl Application {
    /// Starts the program of a library, which is in this directory, in the network of a worker. It
    /// connects to this Service, and verifies host names and certificates with this CA.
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

    /// Starts it with this command for a shell, which has its network and its variables.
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

    /// Returns what it has noticed since the last call, once it has written `writes` times more.
    ///
    /// # Errors
    /// If it has ended, or does not write that often within `limit`.
    pub(crate) async fn noticed(&mut self, writes: u64, limit: Duration) -> Result<ClientFigures> {
        let mut sum = self.ask().await?;
        let (name, wanted) = (self.name, sum.writes + writes);
        eventually(&format!("{name} to write {writes} times"), limit, async || {
            sum.add(self.ask().await?);
            ensure!(sum.writes >= wanted, "{name}: {sum:?}");
            Ok(())
        })
        .await?;
        Ok(sum)
    }

    /// Ends the load, reads all keys once more, and returns what it has noticed since the last
    /// call.
    ///
    /// # Errors
    /// If it has ended before, or cannot read all keys within a minute.
    pub(crate) async fn end(mut self) -> Result<ClientFigures> {
        drop(self.input.take());
        let last = self.answer().await?;
        tokio::time::timeout(ANSWER, self.process.wait()).await??;
        Ok(last)
    }

    async fn ask(&mut self) -> Result<ClientFigures> {
        if let Some(input) = &mut self.input {
            // If the program has ended, there is no answer either.
            let _ = input.write_all(b"\n").await;
        }
        self.answer().await
    }

    async fn answer(&mut self) -> Result<ClientFigures> {
        let line = tokio::time::timeout(ANSWER, self.output.next_line()).await;
        let Ok(Ok(Some(line))) = line else {
            let log = fs::read_to_string(&self.log)?;
            bail!("the client with {} does not answer:\n{}", self.name, last_lines(&log, SHOWN).join("\n"));
        };
        Ok(serde_json::from_str(&line)?)
    }
}
