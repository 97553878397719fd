//! The Kubernetes versions that the sandbox can run, and where their binaries come from.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::build_cache::Cache;
use crate::programs::conda::{self, Packages};
use crate::programs::golang::{self, GoProgram};
use crate::programs::servers::etcd_and_pause_dir;
use crate::progress::Progress;

/// The Kubernetes binaries.
const COMPONENTS: [&str; 6] =
    ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl"];
const ETCD: &str = "etcd";

/// The binaries for one Kubernetes version, plus etcd.
pub(crate) enum Programs {
    /// A multi-call binary that selects the component from the name it is invoked as.
    Compiled(PathBuf),
    /// A directory that contains the components and crun, plus the path to etcd.
    Packaged { folder: PathBuf, etcd: PathBuf },
}

impl Programs {
    /// Symlinks each binary into `bin` under its component name.
    ///
    /// # Errors
    /// If a link cannot be created.
    pub(crate) fn link(&self, bin: &Path) -> Result<()> {
        fs::create_dir_all(bin)?;
        for (name, program) in self.paths() {
            let temp_link = bin.join(".half");
            // An earlier run may have crashed between creating and renaming this temporary link.
            let _ = fs::remove_file(&temp_link);
            symlink(program, &temp_link)?;
            fs::rename(&temp_link, bin.join(name))?;
        }
        Ok(())
    }

    /// Returns each binary's name and path.
    fn paths(&self) -> Vec<(&'static str, PathBuf)> {
        match self {
            Self::Compiled(binary) => {
                COMPONENTS.into_iter().chain([ETCD]).map(|name| (name, binary.clone())).collect()
            }
            Self::Packaged { folder, etcd } => {
                let packaged = COMPONENTS.into_iter().chain(["crun"]).map(|name| (name, folder.join(name)));
                packaged.chain([(ETCD, etcd.clone())]).collect()
            }
        }
    }

    /// Returns the binary and leading arguments for running kubectl.
    pub(crate) fn kubectl(self) -> Vec<PathBuf> {
        match self {
            Self::Compiled(binary) => vec![binary, "kubectl".into()],
            Self::Packaged { folder, .. } => vec![folder.join("kubectl")],
        }
    }
}

/// A version of Kubernetes that the sandbox can run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum Kubernetes {
    /// The version on which the scenarios run.
    #[default]
    #[serde(rename = "1.34")]
    #[value(name = "1.34")]
    V1_34,
    /// The oldest version that the operator supports.
    #[serde(rename = "1.29")]
    #[value(name = "1.29")]
    V1_29,
}

impl Kubernetes {
    /// Returns the cached binaries. On a cache miss, they are downloaded if possible and compiled
    /// otherwise.
    ///
    /// # Errors
    /// If Go is missing or a build fails.
    pub(crate) fn programs(self, cache: &Cache, progress: &Progress) -> Result<Programs> {
        let (packages, source) = match self {
            Self::V1_34 => (&PACKAGES, &V1_34),
            Self::V1_29 => (&OLDEST_PACKAGES, &V1_29),
        };
        if let Some(folder) = conda::try_download(packages, cache, progress) {
            return Ok(Programs::Packaged { folder, etcd: etcd_and_pause_dir(cache, progress)?.join(ETCD) });
        }
        golang::build_program(source, cache, progress).map(Programs::Compiled)
    }
}

impl fmt::Display for Kubernetes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V1_34 => "1.34",
            Self::V1_29 => "1.29",
        })
    }
}

const PACKAGES: Packages = Packages {
    name: "kubernetes",
    specs: &[
        "kubernetes-server==1.34.3",
        "kubernetes-node==1.34.3",
        "kubernetes-client==1.34.3",
        // Replaces Debian's crun 1.8.1, which compiles the same seccomp filter for every container and so
        // takes nearly twice the CPU time.
        "crun==1.27",
        "libcap==2.77",
        "libseccomp==2.6.0",
        "yajl==2.1.0",
    ],
};

const OLDEST_PACKAGES: Packages = Packages {
    name: "kubernetes-1.29",
    specs: &[
        "kubernetes-server==1.29.4",
        "kubernetes-node==1.29.4",
        "kubernetes-client==1.29.4",
        "crun==1.27",
        "libcap==2.77",
        "libseccomp==2.6.0",
        "yajl==2.1.0",
    ],
};

const BUILD_TIME_HINT: &str = "about five minutes on two cores if Go has not built it before";

const V1_34: GoProgram = GoProgram {
    name: "kube",
    files: &[
        ("go.mod", include_bytes!("../../kubernetes/go.mod")),
        ("go.sum", include_bytes!("../../kubernetes/go.sum")),
        ("main.go", include_bytes!("../../kubernetes/main.go")),
        ("kubelet.go", include_bytes!("../../kubernetes/kubelet.go")),
    ],
    package: ".",
    tags: "",
    linker_flags: "-s -w -X k8s.io/component-base/version.gitVersion=v1.34.4 \
                   -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=34",
    build_time_hint: BUILD_TIME_HINT,
    patch_vendor: None,
};

/// Makes Kubernetes 1.29 compile although three of its modules are only published for later versions. The
/// patches remove those modules' newer features, which restores the 1.29 behaviour.
fn remove_newer_features(vendor: &Path) -> Result<()> {
    let missing_constant = "package v1\n\nconst ServiceTrafficDistributionPreferClose = \"PreferClose\"\n";
    fs::write(vendor.join("k8s.io/api/core/v1/later.go"), missing_constant)?;
    let patch = |file: &str, pattern: &str, replacement: &str| -> Result<()> {
        let path = vendor.join("k8s.io").join(file);
        let text = fs::read_to_string(&path)?;
        ensure!(text.contains(pattern), "{} has no {pattern}", path.display());
        Ok(fs::write(&path, text.replace(pattern, replacement))?)
    };
    patch("endpointslice/reconciler.go", "service.Spec.TrafficDistribution", "(*string)(nil)")?;
    let admission = "kubernetes/plugin/pkg/admission/security/podsecurity/admission.go";
    patch(admission, "policy.RelaxPolicyForUserNamespacePods", "func(bool) {}")
}

const V1_29: GoProgram = GoProgram {
    name: "kube-1.29",
    files: &[
        ("go.mod", include_bytes!("../../kubernetes/1.29/go.mod")),
        ("go.sum", include_bytes!("../../kubernetes/1.29/go.sum")),
        ("main.go", include_bytes!("../../kubernetes/main.go")),
        ("kubelet.go", include_bytes!("../../kubernetes/1.29/kubelet.go")),
    ],
    package: ".",
    // Excludes the cloud providers' storage and credential plugins, whose libraries are no longer
    // published.
    tags: "providerless",
    linker_flags: "-s -w -X k8s.io/component-base/version.gitVersion=v1.29.6 \
                   -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=29",
    build_time_hint: BUILD_TIME_HINT,
    patch_vendor: Some(remove_newer_features),
};
