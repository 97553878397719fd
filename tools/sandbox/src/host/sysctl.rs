//! Restores the host-wide sysctls that a kubelet changes.
//!
//! They are saved before the first sandbox starts, and restored when the last sandbox is removed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::instance::{Instance, write_atomically};

/// The sysctls that a kubelet changes at startup.
const KUBELET_SYSCTLS: [&str; 6] = [
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic",
    "kernel/panic_on_oops",
    "kernel/keys/root_maxkeys",
    "kernel/keys/root_maxbytes",
];

/// Saves the current values, unless another sandbox on this machine has already done so.
///
/// # Errors
/// If the file cannot be written.
pub(crate) fn save_values(instance: &Instance) -> Result<()> {
    let file = file(instance)?;
    if file.exists() {
        return Ok(());
    }
    let values: BTreeMap<&str, String> = KUBELET_SYSCTLS
        .into_iter()
        .filter_map(|name| Some((name, fs::read_to_string(path(name)).ok()?.trim().to_owned())))
        .collect();
    write_atomically(&file, &serde_json::to_vec_pretty(&values)?)
}

/// Restores the saved values if no other sandbox is left on this machine.
///
/// # Errors
/// If the kernel rejects a value.
pub(crate) fn restore_values(instance: &Instance) -> Result<()> {
    let file = file(instance)?;
    let Ok(text) = fs::read(&file) else { return Ok(()) };
    let base = file.parent().context("the state directory has no parent")?;
    let has_other_sandboxes =
        fs::read_dir(base)?.flatten().any(|entry| entry.path().is_dir() && entry.path() != instance.dir());
    if has_other_sandboxes {
        return Ok(());
    }
    let values: BTreeMap<String, String> = serde_json::from_slice(&text)?;
    for (name, value) in values {
        // Unchanged values are not written, because some are read-only in containers.
        if fs::read_to_string(path(&name)).is_ok_and(|current| current.trim() != value) {
            fs::write(path(&name), &value).with_context(|| format!("cannot set {name} back to {value}"))?;
        }
    }
    Ok(fs::remove_file(&file)?)
}

fn path(name: &str) -> PathBuf {
    Path::new("/proc/sys").join(name)
}

fn file(instance: &Instance) -> Result<PathBuf> {
    Ok(instance.dir().parent().context("the state directory has no parent")?.join("sysctl.json"))
}
