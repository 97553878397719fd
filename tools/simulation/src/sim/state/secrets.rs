//! The simulated Secrets, which hold passwords and certificates.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use valkey_cluster_operator::model::acl::{AclList, SystemUserHashes, password_digests};
use valkey_cluster_operator::model::{CertificateSet, Certificates, Moment, PodUid, PublishedCertificates};
use valkey_cluster_operator::resources::system_users::OPERATOR_USER;

/// The passwords of the operator's own Valkey users. Each is modelled as a number that every rotation
/// increments.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct SystemSecret {
    current: u64,
    /// The previous password, while it is still stored after a rotation.
    former: Option<u64>,
    /// The number of rotations requested. A rotation is pending while this differs from `rotations_done`.
    pub requested: u64,
    rotations_done: u64,
}

/// Returns a stand-in for the hash of a user's password after `generation` rotations.
fn digest(user: &str, generation: u64) -> String {
    format!("{user}{generation}")
}

impl SystemSecret {
    /// Returns the password hashes as the operator observes them.
    pub(crate) fn password_hashes(&self) -> SystemUserHashes {
        SystemUserHashes {
            operator: digest("operator", self.current),
            former: self.former.is_some(),
            replication: digest("replication", self.current),
            exporter: digest("exporter", self.current),
            transfer: digest("transfer", self.current),
            exporter_since: Moment(0),
            renew: (self.requested != self.rotations_done && self.former.is_none())
                .then(|| "asked for".to_owned()),
        }
    }

    /// Rotates the passwords if a rotation is pending and no previous password is still stored.
    pub(crate) fn renew(&mut self) {
        if self.requested != self.rotations_done && self.former.is_none() {
            (self.former, self.current, self.rotations_done) =
                (Some(self.current), self.current + 1, self.requested);
        }
    }

    pub(crate) fn drop_previous(&mut self) {
        self.former = None;
    }

    /// Whether the operator can log in to a node with these users.
    pub(crate) fn can_log_in(&self, users: &AclList) -> bool {
        let generations = [Some(self.current), self.former].into_iter().flatten();
        let digests: Vec<String> = generations.map(|n| digest("operator", n)).collect();
        users
            .get(OPERATOR_USER)
            .is_some_and(|line| password_digests(line).any(|p| digests.iter().any(|k| k == p)))
    }
}

/// The certificates and the generated Secrets of the cluster.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Secrets {
    pub certificates: Option<Certificates>,
    /// The certificate files mounted in each Pod.
    pub mounted: BTreeMap<PodUid, PublishedCertificates>,
    /// When the kubelet next refreshes each Pod's files.
    pub refresh_at: BTreeMap<PodUid, i64>,
    /// All certificates that the operator has published so far.
    pub ever_published: Vec<CertificateSet>,
    /// The generated Secrets, by user name.
    pub generated: BTreeMap<String, Secret>,
}
