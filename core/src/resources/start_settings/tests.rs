use super::*;
use crate::model::{EffectiveSpec, Memory, NodeId, Revision, Shard};
use crate::resources::pod_revision;
use crate::resources::valkey_conf::valkey_conf;

const IMAGE: &str = "valkey:9";

fn desired_state(config: &[(&str, &str)]) -> Desired {
    let mut desired = Desired::default();
    desired.template.image = IMAGE.to_owned();
    desired.config = config.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    desired
}

/// A cluster of two Pods whose nodes report the same version and settings.
struct Cluster {
    pods: BTreeMap<PodName, Pod>,
    nodes: BTreeMap<PodUid, Observed<NodeReport>>,
    applied: AppliedValues,
}

impl Cluster {
    fn new(version: &str, config: &[(&str, &str)]) -> Self {
        let pod = |name: &str| Pod {
            phase: Phase::Running,
            image: IMAGE.to_owned(),
            ..Pod::new(PodName::new(name), PodUid::new(name), (Shard(0), 0), Revision::new("r"))
        };
        let node = |name: &str| NodeReport {
            memory: Some(Memory { databases: 1, ..Memory::default() }),
            config: config
                .iter()
                .chain(&[("maxmemory", "0")])
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                .collect(),
            ..NodeReport::empty(NodeId::new(name), version.parse().unwrap())
        };
        Self {
            pods: ["a", "b"].map(|n| (PodName::new(n), pod(n))).into(),
            nodes: ["a", "b"].map(|n| (PodUid::new(n), Observed::Reported(node(n)))).into(),
            applied: AppliedValues::new(),
        }
    }

    /// Returns the settings in the file after `spec.config` changes from `before` to `updated`.
    fn file_after(&self, before: &[(&str, &str)], updated: &[(&str, &str)]) -> Vec<(String, String)> {
        let file = valkey_conf(&EffectiveSpec::unadjusted(desired_state(before)));
        let running = Running { pods: &self.pods, nodes: &self.nodes, applied: &self.applied };
        let resolved = with_start_settings(desired_state(updated), Some(&file), running);
        let startup_config = resolved.template.startup_config.clone().unwrap();
        // A restarted operator must derive the same settings from the new file.
        let again = super::with_start_settings(
            desired_state(updated),
            Some(&valkey_conf(&EffectiveSpec::unadjusted(resolved.clone()))),
            running,
        );
        assert_eq!(again.template.startup_config, Some(startup_config.clone()));
        startup_config.into_iter().collect()
    }
}

fn entries(settings: &[(&str, &str)]) -> Vec<(String, String)> {
    settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
}

#[test]
fn initial_file_has_known_startup_settings() {
    let empty = Cluster { pods: BTreeMap::new(), nodes: BTreeMap::new(), applied: AppliedValues::new() };
    let running = Running { pods: &empty.pods, nodes: &empty.nodes, applied: &empty.applied };
    let desired_state =
        desired_state(&[("databases", "4"), ("io-threads", "2"), ("tcp-backlog", "many"), ("timeout", "5")]);
    let resolved = with_start_settings(desired_state.clone(), None, running);
    assert_eq!(settings(&resolved), entries(&[("databases", "4"), ("io-threads", "2")]));
    let startup_only = Desired { config: settings(&resolved).into_iter().collect(), ..desired_state };
    assert_eq!(
        pod_revision(&resolved),
        pod_revision(&startup_only),
        "the revision should match earlier releases"
    );
}

/// Returns the settings that were chosen for `valkey.conf`.
fn settings(desired: &Desired) -> Vec<(String, String)> {
    desired.template.startup_config.clone().unwrap().into_iter().collect()
}

#[test]
fn changing_databases_replaces_no_pods() {
    for version in ["8.0.1", "9.1.2"] {
        let cluster = Cluster::new(version, &[("databases", "16")]);
        assert_eq!(
            cluster.file_after(&[("databases", "4")], &[("databases", "8")]),
            entries(&[("databases", "4")])
        );
        assert_eq!(cluster.file_after(&[("databases", "4")], &[]), entries(&[("databases", "4")]));
        assert_eq!(cluster.file_after(&[], &[("databases", "8")]), entries(&[]));
    }
}

#[test]
fn writes_io_threads_only_if_immutable() {
    let (before, updated) = ([("io-threads", "2")], [("io-threads", "4")]);
    assert_eq!(Cluster::new("8.1.1", &before).file_after(&before, &updated), entries(&updated));
    assert_eq!(Cluster::new("9.1.2", &before).file_after(&before, &updated), entries(&before));
    assert_eq!(Cluster::new("9.1.2", &before).file_after(&[], &updated), entries(&[]));
    // A value that would stop nodes from starting is ignored.
    assert_eq!(
        Cluster::new("8.1.1", &before).file_after(&before, &[("io-threads", "abc")]),
        entries(&before)
    );
    // The image is changing, so the Pods are being replaced anyway and the new value goes into the file.
    let mut other = Cluster::new("9.1.2", &before);
    other.pods.values_mut().for_each(|p| p.image = "valkey:8".to_owned());
    assert_eq!(other.file_after(&before, &updated), entries(&updated));
}

#[test]
fn keeps_unreported_settings() {
    let reads = [("io-threads-do-reads", "yes")];
    for version in ["8.1.1", "9.1.2"] {
        assert_eq!(Cluster::new(version, &[]).file_after(&reads, &reads), entries(&reads), "{version}");
    }
}

#[test]
fn infers_missing_file_from_revision() {
    let desired_state = desired_state(&[("io-threads", "2"), ("databases", "4")]);
    let mut cluster = Cluster::new("9.1.2", &[("io-threads", "2")]);
    cluster.pods.values_mut().for_each(|p| p.revision = pod_revision(&desired_state));
    let running = Running { pods: &cluster.pods, nodes: &cluster.nodes, applied: &cluster.applied };
    assert_eq!(
        pod_revision(&with_start_settings(desired_state.clone(), None, running)),
        pod_revision(&desired_state)
    );
}

#[test]
fn omits_unsupported_settings() {
    let updated = [("cluster-databases", "2")];
    let mut old = Cluster::new("8.0.1", &[]);
    assert_eq!(old.file_after(&[], &updated), entries(&[]));
    assert_eq!(
        old.file_after(&updated, &updated),
        entries(&[]),
        "an unsupported setting should be removed from the file"
    );
    assert_eq!(
        Cluster::new("9.1.2", &[("cluster-databases", "1")]).file_after(&[], &updated),
        entries(&updated)
    );
    for report in old.nodes.values_mut() {
        *report = Observed::NotProbed;
    }
    assert_eq!(
        old.file_after(&[], &updated),
        entries(&[]),
        "the setting should be omitted until a node responds"
    );
    old.pods.values_mut().for_each(|p| p.image = "valkey:8".to_owned());
    assert_eq!(
        old.file_after(&[], &updated),
        entries(&updated),
        "the setting should be written for a new image"
    );
}

#[test]
fn learns_immutable_settings_from_errors() {
    let mut cluster = Cluster::new("10.0.0", &[("new-thing", "1")]);
    let updated = [("new-thing", "2")];
    assert_eq!(cluster.file_after(&[], &updated), entries(&[]));
    let error =
        "ERR CONFIG SET failed (possibly related to argument 'new-thing') - can't set immutable config";
    let stored_reply = ("2".to_owned(), Err(error.to_owned()));
    cluster.applied.insert((NodeId::new("a"), "new-thing".to_owned()), stored_reply);
    assert_eq!(cluster.file_after(&[], &updated), entries(&updated));
}

#[test]
fn keeps_databases_until_empty() {
    let (before, updated) = ([("cluster-databases", "16")], [("cluster-databases", "4")]);
    let mut cluster = Cluster::new("9.1.2", &before);
    assert_eq!(cluster.file_after(&before, &updated), entries(&updated));
    let Some(Observed::Reported(node)) = cluster.nodes.get_mut(&PodUid::new("b")) else { panic!() };
    node.memory = Some(Memory { databases: 8, ..Memory::default() });
    assert_eq!(cluster.file_after(&before, &updated), entries(&before));
    assert_eq!(
        cluster.file_after(&updated, &updated),
        entries(&before),
        "keys written during the rolling update should restore the database count"
    );
    assert_eq!(cluster.file_after(&before, &[]), entries(&before));
    assert_eq!(
        cluster.file_after(&before, &[("cluster-databases", "8")]),
        entries(&[("cluster-databases", "8")])
    );
}
