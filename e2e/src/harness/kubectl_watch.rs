//! Records the output of `kubectl get vkc -w`, as a user would see it.

use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};

use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::Cluster;

/// A running `kubectl get vkc -w`, which is stopped on drop.
pub(crate) struct KubectlWatch {
    child: Child,
    /// The temporary file that receives kubectl's output.
    lines: PathBuf,
}

impl KubectlWatch {
    /// Starts kubectl.
    ///
    /// # Errors
    /// If there is no kubectl.
    pub(crate) fn start(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        let lines = std::env::temp_dir().join(format!("valkey-watching-{:016x}", rand::random::<u64>()));
        let mut command = context.kubernetes().kubectl_command();
        command.args(["get", "vkc", &cluster.name, "-n", &cluster.namespace, "-w"]);
        let file = File::create(&lines)?;
        let child = command.stdin(Stdio::null()).stdout(file).stderr(Stdio::null()).spawn();
        Ok(Self { child: child.context("start kubectl")?, lines })
    }

    /// Stops kubectl and returns its output, including the header. A line is dropped if it differs from
    /// the previous one only in the age column.
    ///
    /// # Errors
    /// If the output cannot be read.
    pub(crate) fn end(mut self) -> Result<Vec<String>> {
        self.stop();
        let mut text = String::new();
        File::open(&self.lines)?.read_to_string(&mut text)?;
        let mut lines: Vec<String> = text.lines().map(|l| l.trim_end().to_owned()).collect();
        // Compare the lines without their last column, the age.
        let without_age =
            |l: &String| l.rsplit_once(' ').map_or(l.clone(), |(rest, _)| rest.trim_end().to_owned());
        lines.dedup_by_key(|l| without_age(l));
        Ok(lines)
    }

    fn stop(&mut self) {
        // This fails if kubectl has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for KubectlWatch {
    fn drop(&mut self) {
        self.stop();
        let _ = std::fs::remove_file(&self.lines);
    }
}
