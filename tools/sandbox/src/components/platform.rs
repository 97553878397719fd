//! The network behaviour of other Kubernetes platforms that the sandbox can imitate.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::instance::Instance;

/// One difference from the sandbox's own network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum Platform {
    /// A prompt kube-proxy in iptables mode, and CoreDNS.
    #[default]
    Default,
    /// kube-proxy syncs at most every 10 s, as on GKE.
    SlowProxy,
    /// kube-proxy in nftables mode (Kubernetes 1.31 or later).
    Nftables,
    /// kube-proxy in IPVS mode, if the kernel supports it.
    Ipvs,
    /// DNS ignores the operator's endpoint slices, as kube-dns does.
    KubeDns,
    /// Admission rejects hand-written endpoint slices (Kubernetes 1.30 or later).
    RestrictedSlices,
}

impl Platform {
    /// Returns the platform that a sandbox imitates.
    pub fn of(instance: &Instance) -> Self {
        serde_json::from_slice(&std::fs::read(Self::file(instance)).unwrap_or_default()).unwrap_or_default()
    }

    /// Returns why the host cannot imitate this platform, if it cannot.
    pub fn unsupported_reason(self) -> Option<&'static str> {
        let lacks_ipvs = self == Self::Ipvs && !Path::new("/proc/net/ip_vs").exists();
        lacks_ipvs.then_some("the kernel has no IPVS: try modprobe ip_vs")
    }

    pub(crate) fn file(instance: &Instance) -> PathBuf {
        instance.path("platform.json")
    }

    /// Returns this platform's extra kube-proxy flag, which overrides the defaults.
    pub(crate) fn proxy_flag(self) -> &'static str {
        match self {
            Self::SlowProxy => "--iptables-min-sync-period=10s",
            Self::Nftables => "--proxy-mode=nftables",
            Self::Ipvs => "--proxy-mode=ipvs",
            Self::Default | Self::KubeDns | Self::RestrictedSlices => "",
        }
    }
}
