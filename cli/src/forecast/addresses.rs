//! Forecasts how a change affects the addresses announced to clients. Does no I/O.

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::addresses::Addresses;

use crate::effective_spec::effective_spec_for;

/// Returns a note on how many Services a new cluster needs.
pub(super) fn for_creation(new: &Desired) -> Option<String> {
    (new.access.addresses != Some(Addresses::Pod)).then(|| service_count_note(new))
}

/// Returns notes on changes to the addresses or the number of Services.
pub(super) fn for_change(old: &ValkeyCluster, before: &Desired, after: &Desired) -> Vec<String> {
    let mode_of = |spec: &Desired| effective_spec_for(old, &[], spec.clone()).access.addresses;
    let (old_mode, new_mode) = (mode_of(before), mode_of(after));
    let has_services = new_mode == Some(Addresses::Service);
    let grows = count_services(after) > count_services(before);
    let loses_primary_service = before.access.has_primary_service && !after.access.has_primary_service;
    let notes = [
        (has_services && (old_mode != new_mode || grows)).then(|| service_count_note(after)),
        (old_mode != new_mode).then(|| {
            "all addresses change once: afterwards, restart applications that never refresh the topology"
                .to_owned()
        }),
        (after.access.has_standalone_clients && !before.access.has_standalone_clients).then(|| {
            "planned failovers disconnect all clients, and the old primary rejects logins for up to a minute".to_owned()
        }),
        loses_primary_service.then(|| "clients without cluster mode lose the primary Service".to_owned()),
    ];
    notes.into_iter().flatten().collect()
}

/// Returns how many Services stable addresses need: one more per shard than the shard has copies.
fn count_services(desired: &Desired) -> usize {
    usize::from(desired.shards) * (desired.copies() + 1)
}

fn service_count_note(desired: &Desired) -> String {
    format!("stable addresses use {} Services, which count against any quota", count_services(desired))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};
    use valkey_cluster_core::api::desired;

    use super::*;

    fn notes(recorded: &str, before: &Value, after: &Value) -> String {
        let cluster = |spec: &Value| -> ValkeyCluster {
            let metadata = json!({"name": "c", "namespace": "n", "uid": "u"});
            from_value(json!({"metadata": metadata, "spec": spec, "status": {"addresses": recorded}}))
                .unwrap()
        };
        let (old, new) = (cluster(before), cluster(after));
        for_change(&old, &desired(&old).unwrap(), &desired(&new).unwrap()).join("; ")
    }

    #[test]
    fn notes_service_count_and_client_impact() {
        let spec = |shards: u16| json!({"shards": shards, "replicas": 1});
        let with = |addresses| json!({"shards": 3, "replicas": 1, "networking": {"addresses": addresses}});
        assert_eq!(notes("Pod", &spec(3), &spec(4)), "");
        assert_eq!(notes("Service", &with("Service"), &spec(3)), "");
        assert!(notes("Service", &spec(3), &spec(4)).starts_with("stable addresses use 12 Services"));
        let switched = notes("Pod", &spec(3), &with("Service"));
        assert!(switched.contains("9 Services") && switched.contains("all addresses change once"));
        assert!(notes("Service", &spec(3), &with("Pod")).starts_with("all addresses change once"));
        assert!(notes("Pod", &spec(1), &spec(2)).contains("lose the primary Service"));
    }
}
