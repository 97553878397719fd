//! The admission policy that enforces `spec.deletionProtection`.

use super::Advice;

/// Name of the policy and of its binding.
pub const DELETION_POLICY: &str = "valkey-deletion-protection";

/// Why a new cluster with `spec.deletionProtection` cannot rely on the policy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PolicyProblem {
    /// The policy is not installed, or no binding makes it deny requests.
    Missing,
    /// The policy cannot be read, with the error.
    Unreadable(String),
}

impl PolicyProblem {
    /// Returns the problem and its fix.
    pub fn advice(&self) -> Advice {
        let (problem, fix) = match self {
            Self::Missing => (
                "spec.deletionProtection has no effect without its admission policy".to_owned(),
                "set the operator chart's deletionProtection value or apply manifests/deletion-protection.yaml \
                 (Kubernetes 1.30 or later)",
            ),
            Self::Unreadable(error) => (
                format!("the admission policy for spec.deletionProtection cannot be read ({error})"),
                "apply this release's RBAC rules",
            ),
        };
        let next = format!("{fix}, or set spec.deletionProtection to false");
        Advice::new(format!("{problem}, so the cluster does not form"), next)
    }
}
