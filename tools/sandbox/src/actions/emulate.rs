//! Turns a worker into a QEMU guest with cgroup v2, and back.

use std::fs;

use anyhow::{Result, ensure};

use crate::actions::{bad_links, fault, logs, up};
use crate::address::Worker;
use crate::build_cache::Cache;
use crate::components::{cluster, guest, load_images};
use crate::host::link::Link;
use crate::host::network;
use crate::instance::{Instance, SandboxConfig};
use crate::programs::{guest_kernel, images, packages};
use crate::progress::Progress;

/// Reinstalls a worker as a guest or as an ordinary worker, and waits until it is Ready. Its Pods are killed, as in a
/// power failure. Does nothing if it already is what `is_guest` says.
///
/// # Errors
/// If the host is not amd64, or the worker does not start.
pub(crate) fn set_emulated(
    instance: &Instance,
    configuration: &SandboxConfig,
    (worker, is_guest): (Worker, bool),
    progress: &Progress,
) -> Result<()> {
    if instance.is_guest(worker) == is_guest {
        return Ok(());
    }
    ensure!(cfg!(target_arch = "x86_64"), "a guest runs the host's binaries as amd64: use an amd64 host");
    let (cache, family) = (Cache::open()?, configuration.ip_family);
    let kernel = if is_guest {
        packages::install_for_guest(progress)?;
        Some(guest_kernel::guest_kernel(&cache, progress)?)
    } else {
        None
    };
    let archives = images::all_images(&cache, progress)?;

    fault::power_off(instance, worker)?;
    let _lock = instance.lock()?;
    bad_links::remove_faults(Link { instance, family, worker })?;
    network::remove_worker(instance, worker)?;
    if instance.images_ready_file(worker).exists() {
        fs::remove_file(instance.images_ready_file(worker))?;
    }
    fs::remove_dir_all(instance.worker(worker))?;
    match kernel {
        Some(kernel) => guest::create(instance, worker, &kernel)?,
        None => fs::remove_dir_all(instance.guest(worker))?,
    }

    let step = progress.step(&format!("worker {worker}"));
    network::create_missing(instance, configuration)?;
    let since = up::start_worker(instance, worker, family)?;
    step.note("importing images");
    load_images::import_missing(instance, &[worker], &archives)?;
    cluster::wait_workers(instance, &[(worker, since)], &step)
        .map_err(|error| logs::with_tail(instance, &error, &format!("{worker}-kubelet")))?;
    step.done("Ready");
    Ok(())
}
