//! Warms the sandbox's cache up front, so that check and scenario timings are comparable on a new
//! machine.

use anyhow::Result;
use sandbox::build_cache::Cache;
use sandbox::progress::Progress;
use sandbox::{images, servers};

/// Downloads or builds the third-party tools that the suite needs, unless they are cached.
///
/// # Errors
/// If a download or a build fails.
pub(crate) fn fill_cache(progress: &Progress) -> Result<()> {
    let cache = Cache::open()?;
    sandbox::install_packages(progress)?;
    sandbox::kubectl_program(&cache, progress)?;
    images::third_party_images(&cache, progress)?;
    for version in sandbox::HelmVersion::ALL {
        version.program(&cache, progress)?;
    }
    sandbox::kubeconform_program(&cache, progress)?;
    sandbox::policy_controller_program(&cache, progress)?;
    servers::prometheus_dir(&cache, progress)?;
    servers::redis_root(&cache, progress)?;
    servers::redis_8_program(&cache, progress)?;
    servers::rclone_program(&cache, progress)?;
    Ok(())
}
