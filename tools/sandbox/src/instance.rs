//! Names and paths of one sandbox. Two sandboxes never share any of them.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};

use crate::address::{IpFamily, Worker};
use crate::programs::kubernetes::Kubernetes;

/// An environment variable of all processes that the sandbox starts, with the value
/// `<instance>/<machine>`. It identifies them even if every file of the sandbox is lost.
pub const MARK: &str = "VALKEY_SANDBOX_MACHINE";
/// The parent cgroup of all instances.
pub const CGROUP: &str = "valkey-sandbox";
/// The maximum length of a name. It is part of the names of network namespaces and of socket paths,
/// which have at most 108 bytes.
const LONGEST: usize = 20;

/// One sandbox: its name and its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    name: String,
    dir: PathBuf,
}

/// A group of processes with its own network, mount and PID namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Machine {
    /// etcd, API server, controller manager, scheduler, kube-proxy.
    Control,
    /// containerd, kubelet, kube-proxy and the pods.
    Worker(Worker),
    /// Clients outside Kubernetes. It has only a network, and no init process.
    Outside,
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Control => write!(f, "ctl"),
            Self::Worker(worker) => write!(f, "{worker}"),
            Self::Outside => write!(f, "out"),
        }
    }
}

/// The options of `up`, stored for other commands and for a repeated `up`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// The number of workers.
    pub workers: u8,
    /// The number of zones. 0 means that the workers have no zone label.
    pub zones: u8,
    /// The port of the API server on 127.0.0.1.
    pub port: u16,
    /// The version of Kubernetes.
    #[serde(default)]
    pub kubernetes: Kubernetes,
    /// The address families of machines, Pods and Services.
    #[serde(default)]
    pub ip_family: IpFamily,
}

impl Instance {
    /// Returns the instance with this name, under `$SANDBOX_STATE` or `/var/lib/valkey-sandbox`.
    ///
    /// # Errors
    /// If the name is empty, too long, or contains anything but lower-case letters, digits and
    /// dashes.
    pub fn named(name: &str) -> Result<Self> {
        let fits = (1..=LONGEST).contains(&name.len());
        if !fits || !name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-') {
            bail!("`{name}` is not a valid name: use 1 to {LONGEST} lowercase letters, digits and dashes");
        }
        let base = std::env::var_os("SANDBOX_STATE").filter(|value| !value.is_empty());
        let base = base.map_or_else(|| PathBuf::from("/var/lib/valkey-sandbox"), PathBuf::from);
        Ok(Self { name: name.to_owned(), dir: base.join(name) })
    }

    /// Returns its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns its directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns a path in its directory.
    pub fn path(&self, below: impl AsRef<Path>) -> PathBuf {
        self.dir.join(below)
    }

    /// Returns the directory of a worker.
    pub fn worker(&self, worker: Worker) -> PathBuf {
        self.dir.join(worker.to_string())
    }

    /// Returns the log file of a service of a machine.
    pub fn log(&self, machine: Machine, service: &str) -> PathBuf {
        self.dir.join("log").join(format!("{machine}-{service}.log"))
    }

    /// Returns the audit log of the API server, which has one JSON event per line.
    pub fn audit_log(&self) -> PathBuf {
        self.dir.join("log/audit.log")
    }

    /// Returns the kubeconfig for programs outside the namespaces of the sandbox.
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    /// Returns the common prefix of the names of its network namespaces.
    pub fn netns_prefix(&self) -> String {
        format!("vs-{}-", self.name)
    }

    /// Returns the name of the network namespace of a machine.
    pub fn netns(&self, machine: Machine) -> String {
        format!("{}{machine}", self.netns_prefix())
    }

    /// Returns the path at which that namespace is mounted.
    pub fn netns_path(&self, machine: Machine) -> PathBuf {
        netns_dir().join(self.netns(machine))
    }

    /// Returns the value of [`MARK`] for a part of the sandbox: `<instance>/<part>`.
    pub fn mark(&self, part: &str) -> String {
        format!("{}/{part}", self.name)
    }

    /// Returns its cgroup, relative to the root of each hierarchy.
    pub fn cgroup(&self) -> PathBuf {
        Path::new(CGROUP).join(&self.name)
    }

    /// Returns the file that exists as soon as the API server answers. The machines wait for it.
    pub fn api_ready(&self) -> PathBuf {
        self.dir.join("api-ready")
    }

    /// Returns the file that exists as soon as a worker has its images.
    pub fn images_ready(&self, worker: Worker) -> PathBuf {
        self.worker(worker).join("images-ready")
    }

    /// Returns the shape of an existing sandbox; `None` if there is none with this name.
    ///
    /// # Errors
    /// If the file exists but cannot be read.
    pub fn shape(&self) -> Result<Option<Shape>> {
        let path = self.dir.join("shape.json");
        match fs::read(&path) {
            Ok(text) => {
                Ok(Some(serde_json::from_slice(&text).with_context(|| format!("in {}", path.display()))?))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// Stores the shape.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn set_shape(&self, shape: &Shape) -> Result<()> {
        write_atomically(&self.dir.join("shape.json"), &serde_json::to_vec_pretty(shape)?)
    }

    /// Locks this sandbox against changes by other commands, as long as the returned file is open.
    ///
    /// # Errors
    /// If another command holds the lock.
    pub fn lock(&self) -> Result<File> {
        let base = self.dir.parent().context("the state directory has no parent")?;
        fs::create_dir_all(base)
            .with_context(|| format!("cannot create {}: are you root?", base.display()))?;
        let file = File::create(base.join(format!("{}.lock", self.name)))?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => bail!(
                "another command is changing the sandbox `{}`: wait for it, or use another --name",
                self.name
            ),
            Err(TryLockError::Error(error)) => Err(error).context("cannot lock the sandbox"),
        }
    }
}

/// Returns the directory of named network namespaces, by the convention of iproute2.
pub fn netns_dir() -> &'static Path {
    Path::new("/run/netns")
}

/// Writes a file atomically, and creates its directory if necessary.
///
/// # Errors
/// If the file cannot be written.
pub fn write_atomically(path: &Path, content: &[u8]) -> Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    let half = path.with_extension("half");
    fs::write(&half, content).with_context(|| format!("cannot write {}", half.display()))?;
    fs::rename(&half, path).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_share_no_name() {
        let (one, two) = (Instance::named("one").unwrap(), Instance::named("two").unwrap());
        let machine = Machine::Worker(Worker::new(1).unwrap());
        assert_eq!(one.netns(machine), "vs-one-w1");
        assert_ne!(one.netns(machine), two.netns(machine));
        assert_ne!(one.cgroup(), two.cgroup());
        assert_ne!(one.dir(), two.dir());
    }

    #[test]
    fn a_bad_name_is_refused() {
        for name in ["", "Upper", "a/b", "..", "a-name-that-is-far-too-long"] {
            assert!(Instance::named(name).is_err(), "{name}");
        }
    }
}
