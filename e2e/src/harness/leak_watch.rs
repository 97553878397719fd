//! Samples the memory and file descriptors of long-running Pods, and checks that they level off.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use sandbox::{Container, Sandbox};

/// The growth that is allowed in addition to a quarter. Allocators keep some memory, in KiB, and a replacement needs
/// some connections.
const SLACK: Usage = Usage { resident_kib: 8 << 10, open_files: 8 };

/// What one process uses.
#[derive(Clone, Copy, Debug)]
struct Usage {
    resident_kib: usize,
    open_files: usize,
}

/// The samples of each Pod, keyed by its name.
#[derive(Default)]
pub(crate) struct LeakWatch(BTreeMap<String, Vec<Usage>>);

impl LeakWatch {
    /// Samples a Pod's first container, unless it is not running.
    pub(crate) async fn sample(&mut self, sandbox: &Sandbox, pod: &Pod) {
        if let Ok(usage) = read_usage(sandbox, pod).await {
            self.0.entry(pod.name_any()).or_default().push(usage);
        }
    }

    /// Compares the medians of each Pod's second and last quarter of samples. Returns them as one line per Pod.
    ///
    /// # Errors
    /// If a Pod's usage has grown, or no Pod has enough samples.
    pub(crate) fn ensure_level(&self) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for (pod, samples) in self.0.iter().filter(|(_, samples)| samples.len() >= 8) {
            let quarters: Vec<Usage> = samples.rchunks_exact(samples.len() / 4).map(median).collect();
            let [late, _, early, ..] = quarters.as_slice() else { continue };
            let line = format!(
                "{pod}: {} then {} KiB, {} then {} file descriptors",
                early.resident_kib, late.resident_kib, early.open_files, late.open_files
            );
            ensure!(
                late.resident_kib <= early.resident_kib * 5 / 4 + SLACK.resident_kib,
                "memory grows in {line}"
            );
            ensure!(late.open_files <= early.open_files * 5 / 4 + SLACK.open_files, "files leak in {line}");
            lines.push(line);
        }
        ensure!(!lines.is_empty(), "no Pod has enough samples");
        Ok(lines)
    }
}

async fn read_usage(sandbox: &Sandbox, pod: &Pod) -> Result<Usage> {
    let first =
        pod.spec.as_ref().and_then(|spec| spec.containers.first()).context("there is no container")?;
    let namespace = pod.namespace().unwrap_or_default();
    let process =
        sandbox.find(&Container { namespace: &namespace, pod: &pod.name_any(), name: &first.name }).await?;
    Ok(Usage { resident_kib: process.resident_kibibytes()?.try_into()?, open_files: process.open_files()? })
}

fn median(samples: &[Usage]) -> Usage {
    let median_of = |field: fn(&Usage) -> usize| {
        let mut values: Vec<usize> = samples.iter().map(field).collect();
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or_default()
    };
    Usage {
        resident_kib: median_of(|usage| usage.resident_kib),
        open_files: median_of(|usage| usage.open_files),
    }
}
