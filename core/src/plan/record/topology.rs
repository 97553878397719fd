//! Builds `status.topology`: which Pods serve which slots, and on which workers. It is first recorded
//! when formation completes, and kept from then on.

use std::collections::BTreeSet;

use super::pass::FinishedPass;
use crate::api::{MemberRef, ReplicaRef, ShardTopology};
use crate::model::transfer::journal::JournalReport;
use crate::model::{Role, Shard};
use crate::plan::analysis::formation::was_formed;
use crate::plan::analysis::journal::journal_report;
use crate::resources::rollout::canary::{is_newer_release, stable_image};
use crate::view::{ClusterView, Member};

/// Size budget for worker names in bytes, out of etcd's 1.5 MiB object limit. It covers 6,000 Pods with
/// 63-character worker names, but names can be up to 253 characters long.
const MAX_WORKER_NAME_BYTES: usize = 384 << 10;

/// Returns the shards, sorted by index. The list is empty until formation completes, so any entry means
/// that data may exist.
pub(super) fn cluster_topology(pass: &FinishedPass<'_>) -> Vec<ShardTopology> {
    if !was_formed(&pass.view) {
        return pass.last.topology.clone();
    }
    let recorded = pass.last.topology.iter().filter_map(|t| u16::try_from(t.shard).ok()).map(Shard);
    let shards: BTreeSet<Shard> = pass
        .view
        .shards()
        .map(|(shard, _)| shard)
        .chain(recorded)
        .chain(pass.plan.lost_slots.keys().copied())
        .collect();
    let stable = stable_image(pass.snapshot);
    let listed_shards =
        shards.into_iter().filter(|s| pass.snapshot.desired.wants(*s) || is_still_listed(pass, *s));
    within_size_limit(listed_shards.map(|shard| shard_topology(pass, shard, stable)).collect())
}

/// Omits all worker names if together they exceed the size budget.
fn within_size_limit(mut topology: Vec<ShardTopology>) -> Vec<ShardTopology> {
    let workers = topology.iter_mut().flat_map(|shard| {
        let primary = shard.primary.iter_mut().map(|primary| &mut primary.worker);
        primary.chain(shard.replicas.iter_mut().map(|replica| &mut replica.worker))
    });
    let workers: Vec<&mut String> = workers.collect();
    if workers.iter().map(|name| name.len()).sum::<usize>() > MAX_WORKER_NAME_BYTES {
        workers.into_iter().for_each(String::clear);
    }
    topology
}

/// Whether a shard that is being removed should still be listed. It stays until responsive nodes own
/// all slots, because its primary may just be unreachable.
fn is_still_listed(pass: &FinishedPass<'_>, shard: Shard) -> bool {
    let had_slots =
        || pass.last.topology.iter().any(|t| t.shard == i32::from(shard.0) && !t.slots.is_empty());
    pass.view.primary(shard).is_some()
        || pass.plan.lost_slots.contains_key(&shard)
        || (!pass.view.owned_slots().is_all() && had_slots())
}

fn shard_topology(pass: &FinishedPass<'_>, shard: Shard, stable_image: Option<&str>) -> ShardTopology {
    let ordinal = i32::from(shard.0);
    let last = pass.last.topology.iter().find(|t| t.shard == ordinal);
    let primary = pass.view.primary(shard);
    ShardTopology {
        shard: ordinal,
        // A shard without a responsive primary keeps its last known slots, until other shards own them all.
        slots: match primary {
            Some((_, node)) => node.slots().to_string(),
            None if pass.view.owned_slots().is_all() => String::new(),
            None => match pass.plan.lost_slots.get(&shard) {
                Some(slots) => slots.to_string(),
                None => last.map_or_default(|t| t.slots.clone()),
            },
        },
        image: data_image(&pass.view, shard).filter(|image| Some(*image) != stable_image).map(str::to_owned),
        primary: primary.map(|(m, _)| MemberRef { pod: m.pod.name.to_string(), worker: worker_name(m) }),
        replicas: replica_refs(pass, shard, last),
    }
}

/// Returns the image that can load the shard's backup and journal. After a downgrade, that is the previous image until
/// the journal has a new backup.
fn data_image<'a>(v: &ClusterView<'a>, shard: Shard) -> Option<&'a str> {
    let s = v.snapshot;
    let recorded = s.recorded.data_images.get(&shard).map(String::as_str);
    let Some((primary, node)) = v.primary(shard) else { return recorded };
    let is_recoverable = |report: &JournalReport| {
        report.followed.contains(&node.id) && !report.unrecoverable.contains(&node.id)
    };
    let needs_previous = s.desired.has_journal()
        && recorded.is_some_and(|previous| is_newer_release(previous, &primary.pod.image))
        && !journal_report(s).is_some_and(is_recoverable);
    if needs_previous { recorded } else { Some(primary.pod.image.as_str()).filter(|image| !image.is_empty()) }
}

/// Returns a shard's replicas. A previously listed replica that is unreachable is kept and marked as
/// out of sync.
fn replica_refs(pass: &FinishedPass<'_>, shard: Shard, last: Option<&ShardTopology>) -> Vec<ReplicaRef> {
    let in_sync = pass.view.synced_replicas(shard);
    let was_listed =
        |m: &Member<'_>| last.is_some_and(|t| t.replicas.iter().any(|r| r.pod == m.pod.name.as_str()));
    let is_replica = |m: &Member<'_>| match m.node() {
        Some(node) => matches!(node.role, Role::Replica { .. }),
        None => was_listed(m),
    };
    let mut replicas: Vec<ReplicaRef> = pass
        .view
        .members(shard)
        .iter()
        .filter(|m| is_replica(m))
        .map(|m| ReplicaRef {
            pod: m.pod.name.to_string(),
            worker: worker_name(m),
            in_sync: in_sync.iter().any(|s| s.pod.uid == m.pod.uid),
        })
        .collect();
    replicas.sort_by(|a, b| a.pod.cmp(&b.pod));
    replicas
}

fn worker_name(member: &Member<'_>) -> String {
    member.pod.worker.as_ref().map_or_default(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;
    use crate::api;
    use crate::resources::labels::pod_name;

    /// The default of etcd's `--max-request-bytes`.
    const ETCD_LIMIT: usize = 1536 << 10;
    /// Bytes reserved for the metadata, spec, conditions and messages.
    const RESERVED_BYTES: usize = 256 << 10;

    /// Builds the `managedFields` entry that server-side apply would record for this value.
    fn managed_fields(schema: &Value, value: &Value) -> Value {
        let mut fields = Map::new();
        for (name, part) in value.as_object().into_iter().flatten() {
            fields.insert(format!("f:{name}"), managed_fields(&schema["properties"][name], part));
        }
        for item in value.as_array().into_iter().flatten() {
            let Some(key) = schema["x-kubernetes-list-map-keys"][0].as_str() else { break };
            fields.insert(format!("k:{}", json!({ key: item[key] })), managed_fields(&schema["items"], item));
        }
        fields.into()
    }

    /// Returns the topology of the largest allowed cluster, with maximally fragmented slots and every Pod on `worker`.
    fn largest_topology(copies: u16, worker: &str) -> Vec<ShardTopology> {
        let cluster = "c".repeat(api::MAX_NAME);
        let shard = |shard: u16| {
            let pod = |index: u16| pod_name(&cluster, Shard(shard), 10 + index).to_string();
            let replica = |index| ReplicaRef { pod: pod(index), worker: worker.to_owned(), in_sync: false };
            let slots: Vec<String> = (shard..16384).step_by(1000).map(|slot| slot.to_string()).collect();
            ShardTopology {
                shard: shard.into(),
                slots: slots.join(" "),
                image: None,
                primary: Some(MemberRef { pod: pod(0), worker: worker.to_owned() }),
                replicas: (1..copies).map(replica).collect(),
            }
        };
        within_size_limit((0..1000).map(shard).collect())
    }

    #[test]
    fn largest_status_fits_in_etcd() {
        let crd = json!(api::crd());
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
        // Seven copies means that every shard also has a replacement Pod.
        for (copies, length, has_workers) in [(6, 63, true), (7, 56, true), (7, 253, false)] {
            let topology = largest_topology(copies, &"w".repeat(length));
            assert_eq!(!topology[0].replicas[0].worker.is_empty(), has_workers);
            let layout: Vec<&String> = topology.iter().map(|shard| &shard.slots).collect();
            let status = json!({ "topology": topology, "balance": { "layout": layout } });
            let stored = json!([status, managed_fields(schema, &status)]).to_string().len();
            assert!(
                stored + RESERVED_BYTES <= ETCD_LIMIT,
                "{stored} bytes with {copies} copies and names of {length}"
            );
        }
    }
}
