//! Provides Helm 3 and Helm 4, which apply objects differently. Helm 3 patches only what changed in the
//! chart, while Helm 4 uses server-side apply and can conflict with other field managers.

use std::path::PathBuf;

use anyhow::Result;

use super::conda::{self, Packages};
use super::golang;
use crate::build_cache::Cache;
use crate::progress::Progress;

const HELM_3: Packages = Packages { name: "helm3", specs: &["kubernetes-helm==3.19.0"] };
const HELM_4: Packages = Packages { name: "helm4", specs: &["kubernetes-helm==4.2.0"] };

/// A major version of Helm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HelmVersion {
    /// Helm 3.
    V3,
    /// Helm 4.
    V4,
}

impl HelmVersion {
    /// All versions that the charts support, the oldest first.
    pub const ALL: [Self; 2] = [Self::V3, Self::V4];

    /// Returns the cached binary's path. On a cache miss, it is downloaded if possible and compiled
    /// otherwise.
    ///
    /// # Errors
    /// If Go is missing or the build fails.
    pub fn program(self, cache: &Cache, progress: &Progress) -> Result<PathBuf> {
        let (packages, source) = match self {
            Self::V3 => (&HELM_3, &golang::HELM_3),
            Self::V4 => (&HELM_4, &golang::HELM_4),
        };
        match conda::try_download(packages, cache, progress) {
            Some(dir) => Ok(dir.join("helm")),
            None => golang::build_program(source, cache, progress),
        }
    }
}
