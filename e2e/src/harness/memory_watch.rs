//! Watches the Pods of a namespace for kills because of memory, and for their peak of memory.
//!
//! The operator deletes an ended Pod at once, so a later look would find nothing. The sandbox also
//! asks the kernel: with cgroup v1 it may kill only the child of a fork, which no status shows.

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

/// How often the kernel is asked. It keeps peak and kills for as long as a Pod runs.
const SAMPLE: Duration = Duration::from_millis(250);

/// What is known about the Pods of one namespace.
pub(crate) struct MemoryWatch<'a> {
    context: &'a TestContext,
    api: Api<Pod>,
    /// All Pods so far, by UID.
    pods: BTreeMap<String, Pod>,
    /// The largest share of its memory limit that a Pod has used. Known only on the sandbox.
    pub(crate) peak_percent: Option<u64>,
}

impl<'a> MemoryWatch<'a> {
    /// Knows no Pod yet.
    pub(crate) fn new(context: &'a TestContext, namespace: &str) -> Self {
        let api = Api::namespaced(context.client.clone(), namespace);
        Self { context, api, pods: BTreeMap::new(), peak_percent: None }
    }

    /// Watches while `work` runs, and returns its result.
    ///
    /// # Errors
    /// The first kill, which is the cause of whatever else has failed.
    pub(crate) fn during<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        // The future of a whole scenario is too large for the stack.
        let work = Box::pin(work);
        async move {
            let result = tokio::select! {
                Err(kill) = self.until_kill() => Err(kill),
                result = work => result,
            };
            self.ask_kernel().and(result)
        }
    }

    /// Watches until it is dropped, or fails with the first kill.
    async fn until_kill(&mut self) -> Result<Infallible> {
        let changes = watcher(self.api.clone(), watcher::Config::default()).default_backoff();
        let mut changes = std::pin::pin!(changes.touched_objects());
        let mut samples = tokio::time::interval(SAMPLE);
        samples.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                // After an error the watcher continues where it was.
                change = changes.next() => if let Ok(pod) = change.context("the watch of Pods has ended")? {
                    ensure!(!is_oom_killed(&pod), "{} was OOMKilled", pod.name_any());
                    self.pods.insert(pod.uid().unwrap_or_default(), pod);
                },
                _ = samples.tick() => self.ask_kernel()?,
            }
        }
    }

    /// Notes the peaks, and fails if the kernel has killed a process of a Pod.
    fn ask_kernel(&mut self) -> Result<()> {
        let Some(sandbox) = self.context.kubernetes().sandbox() else { return Ok(()) };
        for (uid, pod) in &self.pods {
            let Some(on) = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) else { continue };
            let Some(memory) = sandbox.pod_memory(parse_worker(on)?, uid) else { continue };
            self.peak_percent = self.peak_percent.max(memory.peak_percent);
            ensure!(memory.kills == 0, "a process of {} was killed for memory", pod.name_any());
        }
        Ok(())
    }
}

fn is_oom_killed(pod: &Pod) -> bool {
    let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let mut ends = containers.filter_map(|container| container.state.as_ref()?.terminated.as_ref());
    ends.any(|end| end.reason.as_deref() == Some("OOMKilled"))
}
