//! Runs the programs in `e2e/clients/frameworks/` and tracks their jobs. The README in that directory
//! describes the protocol.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use sandbox::build_cache::Cache;
use tokio::process::{Child, ChildStdin};
use valkey_cluster_operator::util::mutex::lock;

use super::changes::{CLIENT_WORKER, LIMIT};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::parse_worker;
use crate::harness::load::client_library::{Library, NODE, NPM_INSTALL, PIP_INSTALL, PYTHON, Process, files};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

const PYTHON_FILES: &[(&str, &str)] =
    files!("frameworks/python": "backends.py" "cache.py" "load.py" "tasks.py" "requirements.txt");

/// The frameworks under test.
pub(crate) const FRAMEWORKS: [Library; 3] = [
    Library {
        name: "celery",
        language: PYTHON,
        build: PIP_INSTALL,
        run: "exec python3 tasks.py",
        files: PYTHON_FILES,
    },
    Library {
        name: "django",
        language: PYTHON,
        build: PIP_INSTALL,
        run: "exec python3 cache.py",
        files: PYTHON_FILES,
    },
    Library {
        name: "bullmq",
        language: NODE,
        build: NPM_INSTALL,
        run: "exec node main.mjs",
        files: files!("frameworks/node": "main.mjs" "package.json" "package-lock.json"),
    },
];

/// A running program. It is killed on drop.
pub(crate) struct Framework {
    pub(crate) name: &'static str,
    jobs: Arc<Mutex<Jobs>>,
    process: Child,
    /// Keeps the program's stdin open.
    _input: ChildStdin,
}

/// The jobs and errors that a program has reported. Jobs are identified by their number.
#[derive(Default)]
struct Jobs {
    sent: BTreeSet<String>,
    done: BTreeSet<String>,
    last_done: Option<Instant>,
    longest_gap: Duration,
    errors: Vec<String>,
}

impl Jobs {
    fn record(&mut self, line: &str) {
        match line.split_once(' ') {
            Some(("sent", number)) => drop(self.sent.insert(number.to_owned())),
            Some(("done", number)) => {
                self.done.insert(number.to_owned());
                let gap = self.last_done.replace(Instant::now()).map(|at| at.elapsed());
                self.longest_gap = self.longest_gap.max(gap.unwrap_or_default());
            }
            Some(("error", text)) => self.errors.push(text.to_owned()),
            _ => {}
        }
    }
}

impl Framework {
    /// Starts a program, and waits until it has run a job.
    pub(crate) async fn start(context: &TestContext, cluster: &Cluster, library: &Library) -> Result<Self> {
        let sandbox = context.require_sandbox("runs applications in a worker's network")?;
        let program = tokio::task::block_in_place(|| library.program(&Cache::open()?, &context.progress))?;
        let mut shell = sandbox.command_in_worker(parse_worker(CLIENT_WORKER)?, "sh")?;
        shell.env("HOST", format!("valkey-{}-primary.{}.svc.cluster.local", cluster.name, cluster.namespace));
        shell.env(
            "VALKEY_USER",
            cluster.login.user.as_deref().filter(|user| *user != "default").unwrap_or_default(),
        );
        shell.env("VALKEY_PASSWORD", cluster.login.password.as_deref().unwrap_or_default());
        let log = sandbox.instance().path(format!("client-{}.log", library.name));
        let Process { child, input, mut output } = library.spawn(shell, &program, &log)?;
        let jobs = Arc::<Mutex<Jobs>>::default();
        let mut framework =
            Self { name: library.name, jobs: Arc::clone(&jobs), process: child, _input: input };
        tokio::spawn(async move {
            while let Ok(Some(line)) = output.next_line().await {
                lock(&jobs).record(&line);
            }
        });
        framework.wait_for_next_job().await.with_context(|| format!("see {}", log.display()))?;
        Ok(framework)
    }

    /// Waits for the next job to finish. Returns the longest gap between jobs and the errors since the
    /// last call.
    pub(crate) async fn wait_for_next_job(&mut self) -> Result<(Duration, Vec<String>)> {
        let (began, name) = (Instant::now(), self.name);
        let exit = eventually(&format!("{name} to run a job"), LIMIT, async || {
            let (exit, jobs) = (self.process.try_wait()?, lock(&self.jobs));
            ensure!(
                exit.is_some() || jobs.last_done > Some(began),
                "the last error was {:?}",
                jobs.errors.last()
            );
            Ok(exit)
        })
        .await?;
        ensure!(exit.is_none(), "the {name} worker has exited");
        let jobs = &mut *lock(&self.jobs);
        Ok((std::mem::take(&mut jobs.longest_gap), std::mem::take(&mut jobs.errors)))
    }

    /// Waits until every job that was accepted so far has run.
    pub(crate) async fn ensure_no_job_is_lost(&self) -> Result<()> {
        let sent = lock(&self.jobs).sent.clone();
        eventually(&format!("{} to run all its jobs", self.name), LIMIT, async || {
            let missing = &sent - &lock(&self.jobs).done;
            ensure!(missing.is_empty(), "jobs {missing:?} have not run");
            Ok(())
        })
        .await
    }
}
