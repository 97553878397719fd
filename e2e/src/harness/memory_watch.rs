//! Watches a namespace's Pods for OOM kills and records their peak memory usage.
//!
//! The operator deletes terminated Pods immediately, so checking afterwards would find nothing. In the
//! sandbox, cgroup statistics are also polled: with cgroup v1 the kernel may kill just a forked child,
//! which the Pod status does not show.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, ResourceExt as _};

use crate::harness::context::TestContext;
use crate::harness::fault_guard::parse_worker;

/// Interval at which cgroups are polled. The kernel keeps the peak and the kill count for the Pod's
/// lifetime.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// Tracks the memory usage of the Pods in one namespace.
pub(crate) struct MemoryWatch<'a> {
    context: &'a TestContext,
    api: Api<Pod>,
    /// All Pods seen so far, keyed by UID.
    pods: BTreeMap<String, Pod>,
    /// The highest memory usage of any Pod, as a percentage of its limit. Only available in the
    /// sandbox.
    pub(crate) peak_percent: Option<u64>,
}

impl<'a> MemoryWatch<'a> {
    /// Creates a watch that has not started yet.
    pub(crate) fn new(context: &'a TestContext, namespace: &str) -> Self {
        let api = Api::namespaced(context.client.clone(), namespace);
        Self { context, api, pods: BTreeMap::new(), peak_percent: None }
    }

    /// Watches while `work` runs, and returns its result.
    ///
    /// # Errors
    /// If `work` fails or an OOM kill occurs. The OOM kill takes precedence, since it is the root
    /// cause.
    pub(crate) fn during<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        // The future of a whole scenario is too large for the stack.
        let work = Box::pin(work);
        async move {
            let result = tokio::select! {
                Err(kill) = self.watch_for_oom_kill() => Err(kill),
                result = work => result,
            };
            self.sample_cgroups().and(result)
        }
    }

    /// Watches until cancelled, or fails on the first OOM kill.
    async fn watch_for_oom_kill(&mut self) -> Result<Infallible> {
        let changes = watcher(self.api.clone(), watcher::Config::default()).default_backoff();
        let mut changes = std::pin::pin!(changes.touched_objects());
        let mut samples = tokio::time::interval(SAMPLE_INTERVAL);
        samples.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                // The watcher resumes automatically after an error.
                change = changes.next() => if let Ok(pod) = change.context("the Pod watch ended")? {
                    ensure!(!is_oom_killed(&pod), "{} was OOMKilled", pod.name_any());
                    self.pods.insert(pod.uid().unwrap_or_default(), pod);
                },
                _ = samples.tick() => self.sample_cgroups()?,
            }
        }
    }

    /// Records peak memory usage, and fails if a process in any Pod was OOM-killed.
    fn sample_cgroups(&mut self) -> Result<()> {
        let Some(sandbox) = self.context.kubernetes().sandbox() else { return Ok(()) };
        for (uid, pod) in &self.pods {
            let Some(worker) = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) else { continue };
            let Some(memory) = sandbox.pod_memory(parse_worker(worker)?, uid) else { continue };
            self.peak_percent = self.peak_percent.max(memory.peak_percent);
            ensure!(memory.kills == 0, "a process in {} was OOM-killed", pod.name_any());
        }
        Ok(())
    }
}

fn is_oom_killed(pod: &Pod) -> bool {
    let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let mut terminations = containers.filter_map(|container| container.state.as_ref()?.terminated.as_ref());
    terminations.any(|end| end.reason.as_deref() == Some("OOMKilled"))
}
