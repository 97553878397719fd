//! A cluster with the test module, and the checks that follow each of its changes. The module's keys
//! are called *notes*.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testkit::valkey::compile_note_module;

use super::notes::ModuleKeys;
use crate::harness::context::TestContext;
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::full_nodes::trial::{CaseRun, with_field};

const NOTE_PATH: &str = "/usr/lib/valkey/libnote.so";
const SEARCH_PATH: &str = "/usr/lib/valkey/libsearch.so";
/// A module argument that a shell, Kubernetes or Valkey's parser would change if it were not quoted.
pub(super) const TRICKY_ARGUMENT: &str = r#"two "words" $(POD_NAME) $HOME \n --port"#;
/// A setting of the module, with a value that is not its default.
pub(super) const MODULE_SETTING: (&str, &str) = ("note.max-length", "20000");
/// How long to keep writing notes after a change, so that some succeed even if none could during it.
const EXTRA_WRITE_TIME: Duration = Duration::from_millis(300);

/// Which modules a spec has. `Note` is the test module, and `Search` is a second copy of it that imitates the
/// search module.
#[derive(Clone, Copy)]
pub(super) enum Modules {
    None,
    Note,
    Search,
    Both,
}

impl Modules {
    /// Returns a copy of `spec` with these modules and their settings.
    pub(super) fn applied_to(self, spec: &Value) -> Value {
        let note = json!({ "path": NOTE_PATH, "args": ["--label", TRICKY_ARGUMENT] });
        let search = json!({ "path": SEARCH_PATH, "args": ["--search", "--use-coordinator"] });
        let (modules, config) = match self {
            Self::None => (json!([]), json!({})),
            Self::Search => (json!([search]), json!({})),
            Self::Note => (json!([note]), json!({ MODULE_SETTING.0: MODULE_SETTING.1 })),
            Self::Both => (json!([note, search]), json!({ MODULE_SETTING.0: MODULE_SETTING.1 })),
        };
        with_field(&with_field(spec, "modules", modules), "config", config)
    }
}

/// Loads an image with the given Valkey minor version and both modules onto the workers, and returns
/// its name.
pub(super) fn load_image(context: &TestContext, version: &str) -> Result<String> {
    let sandbox = context.require_sandbox("loads a module image onto the workers")?;
    tokio::task::block_in_place(|| {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("module.so");
        compile_note_module(&path);
        let module = std::fs::read(path)?;
        let files = BTreeMap::from([NOTE_PATH, SEARCH_PATH].map(|path| (path, module.as_slice())));
        sandbox.load_valkey_with_files(version, &files)
    })
}

/// The cluster under test, its current spec, and the notes that it must contain.
pub(super) struct ModuleCluster<'a> {
    pub(super) trial: &'a CaseRun<'a>,
    pub(super) cluster: Cluster,
    pub(super) spec: Value,
    pub(super) notes: ModuleKeys,
}

impl<'a> ModuleCluster<'a> {
    /// Creates a cluster with the given Valkey minor version, and waits until it is fully replicated.
    pub(super) async fn create(trial: &'a CaseRun<'a>, version: &str, spec: &Value) -> Result<Self> {
        let spec = with_field(spec, "image", load_image(trial.context, version)?);
        Ok(Self { trial, cluster: trial.cluster(spec.clone()).await?, spec, notes: ModuleKeys::default() })
    }

    /// Applies a spec under write load.
    pub(super) async fn change(&mut self, what: &str, spec: Value) -> Result<()> {
        self.spec = spec.clone();
        self.run_and_verify(what, 0, async |cluster| cluster.change(spec).await).await
    }

    /// Runs `act` while the write checker runs and notes are written, and waits for the cluster to fully recover.
    /// No acknowledged write may be lost. A write counts as acknowledged once the primary and `copies` replicas
    /// have it, so with 0 the primary's reply is enough.
    pub(super) async fn run_and_verify(
        &mut self,
        what: &str,
        copies: u16,
        act: impl AsyncFnOnce(&Cluster) -> Result<()>,
    ) -> Result<()> {
        let (trial, before) = (self.trial, self.notes.count());
        let act_and_recover = async |cluster: &Cluster| {
            act(cluster).await?;
            trial.wait_until_healthy(cluster).await
        };
        let took = self.run_with_writes(what, copies, act_and_recover).await?.as_secs_f64();
        self.notes.ensure_on_all_copies(&self.cluster).await.context(what.to_owned())?;
        let (total, new) = (self.notes.count(), self.notes.count() - before);
        trial
            .context
            .say(format_args!("{what}: {took:.1} s; all copies have {total} notes, {new} of them new"));
        Ok(())
    }

    /// Runs `act` while the write checker runs and notes are written, and returns how long it took. Fails if
    /// the write checker lost a write, but does not read the notes back.
    pub(super) async fn run_with_writes(
        &mut self,
        what: &str,
        copies: u16,
        act: impl AsyncFnOnce(&Cluster) -> Result<()>,
    ) -> Result<Duration> {
        let (context, cluster, before) = (self.trial.context, &self.cluster, self.notes.count());
        let load = match copies {
            0 => Load::start(context, cluster).await?,
            _ => Load::start_confirmed(context, cluster).await?,
        };
        let (began, keep_writing) = (Instant::now(), Cell::new(true));
        let acting = async {
            let took = act(cluster).await.map(|()| began.elapsed());
            tokio::time::sleep(EXTRA_WRITE_TIME).await;
            keep_writing.set(false);
            took
        };
        let (took, ()) = tokio::join!(acting, self.notes.write_while(cluster, copies, &keep_writing));
        let took = took.context(what.to_owned())?;
        let (report, _) = load.end(context, what).await?;
        ensure!(report.lost() == 0, "{what}: acknowledged writes are lost: {}", report.summary());
        ensure!(self.notes.count() > before, "{what}: no note was acknowledged");
        Ok(took)
    }
}
