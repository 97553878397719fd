//! The versions of Kubernetes that the sandbox can run, and how to build them.

use std::path::Path;
use std::{fmt, fs};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::programs::golang::GoProgram;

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
    /// Returns the program that contains etcd and all components. The name under which it is called
    /// selects the component.
    pub(crate) const fn program(self) -> &'static GoProgram {
        match self {
            Self::V1_34 => &V1_34,
            Self::V1_29 => &V1_29,
        }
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

const HINT: &str = "about five minutes on two cores if Go has not built it before";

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
    hint: HINT,
    slim: None,
};

/// Removes newer features from the dependencies of Kubernetes 1.29. Three of its modules are
/// published for later versions only; without these features, it behaves as released.
fn remove_newer_features(vendor: &Path) -> Result<()> {
    let close = "package v1\n\nconst ServiceTrafficDistributionPreferClose = \"PreferClose\"\n";
    fs::write(vendor.join("k8s.io/api/core/v1/later.go"), close)?;
    let without = |file: &str, what: &str, instead: &str| -> Result<()> {
        let path = vendor.join("k8s.io").join(file);
        let text = fs::read_to_string(&path)?;
        ensure!(text.contains(what), "{} has no {what}", path.display());
        Ok(fs::write(&path, text.replace(what, instead))?)
    };
    without("endpointslice/reconciler.go", "service.Spec.TrafficDistribution", "(*string)(nil)")?;
    let admission = "kubernetes/plugin/pkg/admission/security/podsecurity/admission.go";
    without(admission, "policy.RelaxPolicyForUserNamespacePods", "func(bool) {}")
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
    // Excludes the storage and credentials of cloud providers, whose libraries are no longer
    // published.
    tags: "providerless",
    linker_flags: "-s -w -X k8s.io/component-base/version.gitVersion=v1.29.6 \
                   -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=29",
    hint: HINT,
    slim: Some(remove_newer_features),
};
