//! Applications that use a cluster through public client libraries. Their programs are in
//! `e2e/clients/`, with a lock file for each library.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use sandbox::Sandbox;
use sandbox::build_cache::{Cache, content_key};
use sandbox::command::{last_lines, run_shown, succeeds_within};
use sandbox::progress::Progress;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

use crate::harness::results::Skipped;
use crate::harness::wait::eventually;

/// Limit for the version of an interpreter.
const CHECK: Duration = Duration::from_secs(20);
/// Limit for downloading and compiling a program.
const BUILD: Duration = Duration::from_mins(10);
/// Limit for an answer. The last one comes after a read of all keys, and each of them may be
/// repeated for some seconds.
const ANSWER: Duration = Duration::from_mins(1);
/// How many of its last lines of output are shown of a program that has ended.
const SHOWN: usize = 10;

/// A client library and the program that uses it. Commands are for the shell.
pub(crate) struct Library {
    /// Its name, which is also that of the folder of its program.
    pub(crate) name: &'static str,
    /// What must be installed.
    needs: &'static str,
    /// Succeeds if that is installed.
    check: &'static str,
    /// Downloads the library into the current folder, and compiles the program.
    build: &'static str,
    run: &'static str,
    files: &'static [(&'static str, &'static str)],
}

/// Returns the name and the content of files in the folder of a program.
macro_rules! files {
    ($folder:literal: $($name:literal)*) => {
        &[$(($name, include_str!(concat!("../../../clients/", $folder, "/", $name)))),*]
    };
}

pub(crate) const LIBRARIES: [Library; 3] = [
    Library {
        name: "valkey-py",
        needs: "Python 3.11 with pip",
        check: "python3 -c 'import pip, sys; sys.exit(sys.version_info < (3, 11))'",
        build: "python3 -m pip install --require-hashes --target . -r requirements.txt",
        run: "exec python3 main.py",
        files: files!("valkey-py": "main.py" "requirements.txt"),
    },
    Library {
        name: "go-redis",
        needs: "Go",
        check: "go version",
        build: "go build -o load .",
        run: "exec ./load",
        files: files!("go-redis": "main.go" "go.mod" "go.sum"),
    },
    Library {
        name: "ioredis",
        needs: "Node.js 20 with npm",
        check: "npm --version && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)'",
        build: "npm ci --ignore-scripts --no-audit --no-fund",
        run: "exec node main.mjs",
        files: files!("ioredis": "main.mjs" "package.json" "package-lock.json"),
    },
];

fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line]);
    command
}

impl Library {
    /// Returns the folder of the built program, from the cache if the same files were built before.
    ///
    /// # Errors
    /// [`Skipped`] if the language is not installed; otherwise if the build fails.
    pub(crate) fn program(&self, cache: &Cache, progress: &Progress) -> Result<PathBuf> {
        if !succeeds_within(&mut shell(self.check), CHECK) {
            bail!(Skipped(format!("needs {} for {}", self.needs, self.name)));
        }
        let texts = self.files.iter().flat_map(|(name, text)| [*name, *text]);
        let parts: Vec<&[u8]> = texts.chain([self.build]).map(str::as_bytes).collect();
        let entry = cache.entry(&format!("client-{}", self.name), &content_key(&parts), |dir| {
            let step = progress.step(&format!("build a client with {}", self.name));
            for (name, text) in self.files {
                fs::write(dir.join(name), text)?;
            }
            run_shown(shell(self.build).current_dir(dir), BUILD, &step)?;
            step.done("");
            Ok(())
        });
        entry.with_context(|| format!("cannot build the client with {}", self.name))
    }

    /// Starts its program, which is in this folder, in the network of a worker. It connects to this
    /// Service, and verifies host names and certificates with this CA.
    ///
    /// # Errors
    /// If it cannot be started.
    pub(crate) fn start(
        &self,
        sandbox: &Sandbox,
        program: &Path,
        host: &str,
        ca: &str,
    ) -> Result<Application> {
        let worker = sandbox.workers().next().context("the sandbox has no worker")?;
        let mut shell = sandbox.command_in_worker(worker, "sh")?;
        shell.env("HOST", host).env("CA", ca).env_remove("VALKEY_USER").env_remove("VALKEY_PASSWORD");
        self.start_in(shell, sandbox, program)
    }

    /// Starts its program with this command for a shell, which has its network and its variables.
    ///
    /// # Errors
    /// If it cannot be started.
    pub(crate) fn start_in(
        &self,
        mut command: Command,
        sandbox: &Sandbox,
        program: &Path,
    ) -> Result<Application> {
        let log = sandbox.instance().path(format!("client-{}.log", self.name));
        command.args(["-c", self.run]).current_dir(program);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(&log)?);
        let mut process = tokio::process::Command::from(command).kill_on_drop(true).spawn()?;
        let input = process.stdin.take();
        let output = process.stdout.take().context("it has no output")?;
        Ok(Application { name: self.name, log, input, output: BufReader::new(output).lines(), process })
    }
}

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
