//! What every scenario has at hand: a Kubernetes, a client, and a namespace of its own that is
//! removed afterwards.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client, ResourceExt};
use sandbox::Sandbox;
use sandbox::progress::Progress;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::util::mutex::lock;

use crate::harness::capture::Capture;
use crate::harness::denied_commands;
use crate::harness::environment::ClusterAccess;
use crate::harness::results::Skipped;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Namespaces of scenarios begin with this.
const PREFIX: &str = "scenario-";
/// Sets the random moments of a scenario, so that a run can be repeated.
const SEED: &str = "SEED";

/// Number of namespaces so far. Files are named after them, so it counts those of all contexts.
static NAMESPACES: AtomicUsize = AtomicUsize::new(0);

/// The context on which scenarios run.
pub struct TestContext {
    kubernetes: ClusterAccess,
    /// As administrator.
    pub client: Client,
    /// How much of everything.
    pub suite: Suite,
    /// Every cluster speaks TLS.
    pub tls: bool,
    /// Whether other contexts run scenarios at the same time.
    pub shares_machine: bool,
    /// For what takes longer than a second.
    pub progress: Progress,
    namespaces: Mutex<Vec<String>>,
    /// The clusters of the running scenario, each as it was noted last.
    pub(crate) clusters: Arc<Mutex<Vec<Cluster>>>,
    left_out: Mutex<Vec<String>>,
    captures: Mutex<Vec<Capture>>,
    /// Name of the scenario that is running.
    scenario: Mutex<&'static str>,
    /// The audit logs of all sandboxes, once the whole suite has run on them.
    pub(crate) suite_audit_logs: OnceLock<Vec<PathBuf>>,
}

impl TestContext {
    /// A context on a Kubernetes that the operator runs on.
    pub fn new(kubernetes: ClusterAccess, client: Client, suite: Suite, progress: Progress) -> Self {
        Self {
            kubernetes,
            client,
            suite,
            tls: false,
            shares_machine: false,
            progress,
            namespaces: Mutex::default(),
            clusters: Arc::default(),
            left_out: Mutex::default(),
            captures: Mutex::default(),
            scenario: Mutex::default(),
            suite_audit_logs: OnceLock::new(),
        }
    }

    /// Every cluster of every scenario speaks TLS, or none but those of scenarios about it.
    #[must_use]
    pub fn encrypted(self, tls: bool) -> Self {
        Self { tls, ..self }
    }

    /// The ways into its Kubernetes.
    pub fn kubernetes(&self) -> &ClusterAccess {
        &self.kubernetes
    }

    /// The sandbox, for a scenario that needs its powers; `why` ends the sentence "needs the
    /// sandbox: it …".
    ///
    /// # Errors
    /// [`Skipped`], on any other Kubernetes.
    pub fn sandbox(&self, why: &str) -> Result<&Sandbox> {
        Ok(self.kubernetes.sandbox().ok_or_else(|| Skipped(format!("needs the sandbox: it {why}")))?)
    }

    /// For a scenario that stops or kills the operator; `why` ends the sentence "not on a cluster
    /// …: it …".
    ///
    /// # Errors
    /// [`Skipped`], on a cluster whose operator also manages `ValkeyCluster`s of other users.
    pub async fn own_operator(&self, why: &str) -> Result<()> {
        if self.kubernetes.sandbox().is_some() {
            return Ok(());
        }
        let all =
            Api::<ValkeyCluster>::all(self.client.clone()).list_metadata(&ListParams::default()).await?;
        let foreign = |name: &str| !name.starts_with(PREFIX);
        let others = all.items.iter().find(|cr| foreign(&cr.namespace().unwrap_or_default()));
        if let Some(other) = others {
            let (namespace, name) = (other.namespace().unwrap_or_default(), other.name_any());
            bail!(Skipped(format!(
                "not beside a ValkeyCluster that is in use ({namespace}/{name}): it {why}"
            )));
        }
        Ok(())
    }

    /// Notes a part of a scenario that cannot run on this context: it is counted as skipped.
    pub fn leave_out(&self, what: &str, why: &anyhow::Error) {
        self.say(format_args!("left out: {what}: {why:#}"));
        if let Ok(mut left_out) = self.left_out.lock() {
            left_out.push(format!("{what}: {why:#}"));
        }
    }

    /// Counts a part of a scenario as skipped if its prerequisite is [`Skipped`]. Other errors remain errors.
    pub(crate) fn unless_skipped<T>(&self, what: &str, prerequisite: Result<T>) -> Result<Option<T>> {
        match prerequisite {
            Err(why) if why.is::<Skipped>() => {
                self.leave_out(what, &why);
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// What was left out since the last call.
    pub fn take_left_out(&self) -> Vec<String> {
        self.left_out.lock().map(|mut left_out| std::mem::take(&mut *left_out)).unwrap_or_default()
    }

    /// Keeps the data for a picture in the manual.
    pub(crate) fn capture(&self, capture: Capture) {
        lock(&self.captures).push(capture);
    }

    /// What was captured since the last call.
    pub fn take_captures(&self) -> Vec<Capture> {
        std::mem::take(&mut lock(&self.captures))
    }

    /// Sets the name that precedes the lines of [`TestContext::say`].
    pub(crate) fn begin(&self, name: &'static str) {
        *lock(&self.scenario) = name;
    }

    /// Runs kubectl and returns what it prints.
    ///
    /// # Errors
    /// If it fails.
    pub async fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let (kubernetes, arguments) =
            (self.kubernetes.clone(), arguments.iter().map(|a| (*a).to_owned()).collect::<Vec<_>>());
        tokio::task::spawn_blocking(move || {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            kubernetes.kubectl(&arguments)
        })
        .await?
    }

    /// Sets the finalizers of the object that these arguments of kubectl name. Null removes them.
    pub(crate) async fn set_finalizers(&self, object: &[&str], finalizers: Value) -> Result<()> {
        let patch = json!({ "metadata": { "finalizers": finalizers } }).to_string();
        self.kubectl(&[&["patch", "--type=merge", "--patch", &patch], object].concat()).await.map(drop)
    }

    /// Prints the figures of a scenario, in one line.
    pub fn say(&self, text: impl std::fmt::Display) {
        self.progress.line(format_args!("  {}: {text}", lock(&self.scenario)));
    }

    /// The bound of a time: the figure itself where medians are judged, ten times as much on a
    /// machine that may be busy.
    pub fn bound(&self, figure: Duration) -> Duration {
        match self.suite {
            Suite::Ci => figure * 10,
            Suite::Full => figure,
        }
    }

    /// Takes a namespace that a scenario has removed itself off the list.
    ///
    /// # Errors
    /// Never in practice: only if another scenario panicked at this very place.
    pub fn gone(&self, namespace: &str) -> Result<()> {
        self.namespaces.lock().map_err(|_| anyhow::anyhow!("poisoned"))?.retain(|n| n != namespace);
        Ok(())
    }

    /// The count for the suite: once for CI, as often as the figures need for the full one.
    pub fn times(&self, ci: usize, full: usize) -> usize {
        match self.suite {
            Suite::Ci => ci,
            Suite::Full => full,
        }
    }

    /// The number that the random moments of a scenario come from, printed: `SEED`. Without it
    /// every `ci` run takes the same one, so that a change is judged by the faults that the one
    /// before was judged by, and the full suite a new one.
    ///
    /// # Errors
    /// If `SEED` is no number.
    pub fn seed(&self) -> Result<u64> {
        let seed = match (std::env::var(SEED), self.suite) {
            (Ok(text), _) => text.parse().with_context(|| format!("{SEED}={text} is no number"))?,
            (Err(_), Suite::Ci) => 1,
            (Err(_), Suite::Full) => rand::random(),
        };
        self.say(format_args!("{SEED}={seed}"));
        Ok(seed)
    }

    /// A namespace of the scenario's own, under the strictest Pod Security.
    ///
    /// # Errors
    /// If it cannot be created.
    pub async fn namespace(&self) -> Result<String> {
        let stamp = k8s_openapi::jiff::Timestamp::now().as_second();
        let name = format!("{PREFIX}{stamp}-{}", NAMESPACES.fetch_add(1, Ordering::Relaxed));
        let object: Namespace = serde_json::from_value(json!({ "metadata": { "name": name,
            "labels": { "pod-security.kubernetes.io/enforce": "restricted" } } }))?;
        Api::<Namespace>::all(self.client.clone()).create(&PostParams::default(), &object).await?;
        self.namespaces.lock().map_err(|_| anyhow::anyhow!("poisoned"))?.push(name.clone());
        Ok(name)
    }

    /// The names of all workers.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn workers(&self) -> Result<Vec<String>> {
        let nodes = Api::<Node>::all(self.client.clone()).list(&ListParams::default()).await?;
        let is_worker = |node: &&Node| {
            let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
            !taints.any(|taint| taint.key == "node-role.kubernetes.io/control-plane")
        };
        Ok(nodes.iter().filter(is_worker).map(ResourceExt::name_any).collect())
    }

    /// A cluster in a new namespace, applied.
    ///
    /// # Errors
    /// If the API server refuses it.
    pub async fn cluster(&self, spec: Value) -> Result<Cluster> {
        let namespace = self.namespace().await?;
        self.apply(&namespace, "demo", spec).await
    }

    /// Applies a spec under this name, with TLS if the whole run uses it.
    ///
    /// # Errors
    /// If the API server refuses the request.
    pub async fn apply(&self, namespace: &str, name: &str, spec: Value) -> Result<Cluster> {
        self.create(namespace, name, spec, self.tls).await
    }

    /// Like [`TestContext::apply`], always with TLS.
    pub(crate) async fn apply_tls(&self, namespace: &str, name: &str, spec: Value) -> Result<Cluster> {
        self.create(namespace, name, spec, true).await
    }

    async fn create(&self, namespace: &str, name: &str, spec: Value, tls: bool) -> Result<Cluster> {
        let mut cluster = Cluster::existing(&self.kubernetes, &self.client, namespace, name);
        if tls {
            cluster.certify().await?;
        }
        cluster.change(spec).await?;
        self.note(&cluster);
        Ok(cluster)
    }

    /// Notes a cluster that the scenario has made, or its new login.
    pub(crate) fn note(&self, cluster: &Cluster) {
        let mut clusters = lock(&self.clusters);
        clusters.retain(|known| (&known.namespace, &known.name) != (&cluster.namespace, &cluster.name));
        clusters.push(cluster.clone());
    }

    /// Ends the checks of the noted clusters, for a scenario in which the host cannot reach them.
    pub(crate) fn forget_clusters(&self) {
        lock(&self.clusters).clear();
    }

    /// Whether a node of the scenario's clusters has refused a command to one of the operator's own
    /// users.
    async fn refusals(&self) -> Result<()> {
        let clusters = self.clusters.lock().map(|mut all| std::mem::take(&mut *all)).unwrap_or_default();
        for cluster in &clusters {
            denied_commands::check_none(cluster)
                .await
                .with_context(|| format!("cluster {}", cluster.name))?;
        }
        Ok(())
    }

    /// Looks for what the scenario's clusters refused, removes what the scenario has made, and
    /// waits until its Pods are gone.
    ///
    /// # Errors
    /// If a node has refused a command to a user of the operator's, or Pods stay for more than two
    /// minutes.
    pub async fn clean(&self) -> Result<()> {
        let refused = self.refusals().await;
        self.remove().await?;
        refused
    }

    /// Takes away what a run that was killed has left on the sandbox: its load goes on otherwise.
    ///
    /// # Errors
    /// As `clean`.
    pub async fn sweep(&self) -> Result<()> {
        if self.kubernetes.sandbox().is_none() {
            return Ok(());
        }
        let all = Api::<Namespace>::all(self.client.clone()).list_metadata(&ListParams::default()).await?;
        let left = all.items.iter().map(ResourceExt::name_any).filter(|name| name.starts_with(PREFIX));
        self.namespaces.lock().map_err(|_| anyhow::anyhow!("poisoned"))?.extend(left);
        self.remove().await
    }

    async fn remove(&self) -> Result<()> {
        let names = std::mem::take(&mut *self.namespaces.lock().map_err(|_| anyhow::anyhow!("poisoned"))?);
        let api = Api::<Namespace>::all(self.client.clone());
        for name in &names {
            if let Err(error) = api.delete(name, &DeleteParams::default()).await
                && !matches!(&error, kube::Error::Api(s) if s.is_not_found())
            {
                return Err(error).context("remove a namespace");
            }
        }
        for name in &names {
            let pods = Api::<Pod>::namespaced(self.client.clone(), name);
            // Their data is not wanted any more, so nothing has to be handed over. The first
            // request ends the processes, for which the second one does not wait: the next scenario
            // begins meanwhile.
            for seconds in [1, 0] {
                let params = DeleteParams::default().grace_period(seconds);
                pods.delete_collection(&params, &ListParams::default()).await.context("remove Pods")?;
            }
            eventually("the namespace to be empty", Duration::from_mins(2), async || {
                let left = pods.list_metadata(&ListParams::default()).await?.items;
                match left.first() {
                    None => Ok(()),
                    Some(pod) => bail!("{} Pods are left, {} among them", left.len(), pod.name_any()),
                }
            })
            .await?;
        }
        self.kubernetes.sandbox().map_or(Ok(()), Sandbox::kill_deleted_pods)
    }

    /// The newest lines of the leading operator, and the events of the scenario, for a scenario
    /// that failed.
    pub fn what_happened(&self) -> String {
        let mut out = String::new();
        let mut show = |title: &str, arguments: &[&str]| {
            let text = self.kubernetes.kubectl(arguments).unwrap_or_else(|e| format!("{e:#}"));
            let (kubectl, shown) = (self.kubernetes.kubectl_words(), arguments.join(" "));
            out.extend(["--- ", title, " (", &kubectl, " ", &shown, ")\n", &text, "\n"]);
        };
        let namespaces = self.namespaces.lock().map(|n| n.clone()).unwrap_or_default();
        for namespace in &namespaces {
            show("clusters", &["get", "vkc", "-n", namespace, "-o", "yaml"]);
            show("Pods", &["get", "pods", "-n", namespace, "-o", "wide"]);
            show("events", &["get", "events", "-n", namespace, "--sort-by=.lastTimestamp"]);
        }
        show(
            "operator",
            &[
                "logs",
                "-n",
                crate::harness::operator::operator_install::NAMESPACE,
                "-l",
                crate::harness::operator::operator_install::SELECTOR,
                "--tail=60",
                "--prefix",
            ],
        );
        out
    }
}

/// How much of everything: the `ci` suite runs each scenario once, the `full` suite as often as the
/// figures need.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Suite {
    /// Check counts exactly, and allow timings of up to ten times the target.
    Ci,
    /// Repeat as often as the measurements require, and check the medians.
    Full,
}
