//! Chooses a Pod's user and group IDs.
//!
//! OpenShift assigns each namespace an ID range, records it in annotations, and rejects Pods outside
//! it: the `restricted-v2` security context constraint uses `MustRunAsRange` for the user and
//! `MustRunAs` for `fsGroup` (openshift/apiserver-library-go, `sccmatching/matcher.go`). Valkey runs
//! under any ID, because it only writes to the world-writable /dev/shm.

use std::collections::BTreeMap;

/// Namespace annotation: the allowed user IDs.
const UID_RANGE: &str = "openshift.io/sa.scc.uid-range";
/// Namespace annotation: the allowed group IDs. Defaults to the user ID range.
const GID_RANGE: &str = "openshift.io/sa.scc.supplemental-groups";
/// ID of the `valkey` user and group in the public Valkey images.
const VALKEY_ID: i64 = 999;

/// The IDs that a Pod uses unless the spec overrides them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodIds {
    /// `runAsUser`.
    pub user: i64,
    /// `runAsGroup`. With `None`, Kubernetes uses group 0.
    pub group: Option<i64>,
    /// `fsGroup`, which may read the mounted configuration.
    pub fs_group: i64,
}

impl Default for PodIds {
    fn default() -> Self {
        Self { user: VALKEY_ID, group: Some(VALKEY_ID), fs_group: VALKEY_ID }
    }
}

impl PodIds {
    /// Returns the first IDs that a namespace's OpenShift annotations allow, falling back to the Valkey
    /// image's IDs.
    pub fn in_namespace(annotations: &BTreeMap<String, String>) -> Self {
        // Ranges are separated by commas, and written as `first/count` or `first-last`.
        let first_id = |key: &str| {
            let text = annotations.get(key)?.split([',', '/', '-']).next()?;
            text.trim().parse::<i64>().ok().filter(|id| *id > 0)
        };
        let Some(user) = first_id(UID_RANGE) else { return Self::default() };
        Self { user, group: None, fs_group: first_id(GID_RANGE).unwrap_or(user) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_openshift_assigned_ids() {
        let ids = |all: &[(&str, &str)]| {
            PodIds::in_namespace(&all.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
        };
        let assigned = |user, fs_group| PodIds { user, group: None, fs_group };
        assert_eq!(ids(&[(UID_RANGE, "1000650000/10000")]), assigned(1_000_650_000, 1_000_650_000));
        assert_eq!(ids(&[(UID_RANGE, "5000-5999"), (GID_RANGE, "7000/10,9000/10")]), assigned(5000, 7000));
        for other in [&[][..], &[(UID_RANGE, "")], &[(UID_RANGE, "0/10")], &[(GID_RANGE, "7000/10")]] {
            assert_eq!(ids(other), PodIds::default(), "{other:?}");
        }
    }
}
