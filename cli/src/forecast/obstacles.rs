//! Finds problems in a spec that the API server accepts but that would not work. Does no I/O.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, Secret};
use k8s_openapi::jiff::Timestamp;
use valkey_cluster_core::api::external::OPEN;
use valkey_cluster_core::model::addresses::external::CLIENT_PORTS_SINCE;
use valkey_cluster_core::model::quantity;
use valkey_cluster_core::model::valkey_config::MAXMEMORY;
use valkey_cluster_core::model::{
    Desired, Moment, SpreadMode, Version, Worker, harmful_settings, known_faults, setting_values,
};
use valkey_cluster_core::plan::algorithms::setting_spelling::corrected_spelling;
use valkey_cluster_core::resources::tls::certificates::{
    check_external_names, read_desired_certificates, self_signed_advice,
};
use valkey_cluster_core::resources::{labels, valkey_conf, worker};

use super::journal;

/// The oldest version that the operator supports.
const MIN_VERSION: Version = Version::new(8, 0, 0);

/// Returns the problems that can be detected from the spec alone.
pub fn spec_obstacles(desired: &Desired) -> Vec<String> {
    let image = &desired.template.image;
    let is_too_old = known_faults::parse_image_version(image).is_some_and(|version| version < MIN_VERSION);
    let version_obstacle =
        is_too_old.then(|| format!("image {image} is older than Valkey 8.0; choose a newer one"));
    version_obstacle
        .into_iter()
        .chain(maxmemory_obstacle(desired))
        .chain(
            desired
                .config
                .iter()
                .filter_map(|(key, value)| Some(harmful_settings::harm(desired, key, value)?.to_string())),
        )
        .chain(external_obstacle(desired))
        .chain(journal::obstacle(desired))
        .collect()
}

/// Returns why external access is not possible: clients need no authentication, or Valkey is too old to announce
/// another port.
fn external_obstacle(desired: &Desired) -> Option<String> {
    let external = desired.access.external.as_ref()?;
    if desired.is_open() {
        return Some(OPEN.to_owned());
    }
    let version = known_faults::parse_image_version(&desired.template.image)?;
    (external.mode.remaps_ports() && version < CLIENT_PORTS_SINCE).then(|| {
        "networking.external: a port other than 6379 needs Valkey 9.0 or newer; choose a newer image"
            .to_owned()
    })
}

fn maxmemory_obstacle(desired: &Desired) -> Option<String> {
    let (value, limit) =
        (setting_values::without_quotes(desired.config.get(MAXMEMORY)?), valkey_conf::memory_limit(desired));
    let Some(bytes) = setting_values::parse_bytes(value) else {
        let suggestion = corrected_spelling(value, "0", "memory", limit)
            .unwrap_or_else(|| "a size such as 512mb".to_owned());
        return Some(format!("config.maxmemory {value} is not a valid Valkey size; use {suggestion}"));
    };
    let limit = limit.filter(|limit| bytes > *limit)?;
    Some(format!(
        "config.maxmemory {value} is above the memory limit of {}; lower it",
        quantity::format_binary(limit)
    ))
}

/// Returns why the operator would reject the certificate in this Secret.
pub fn certificate_obstacle(desired: &Desired, secret: &Secret, now: Timestamp) -> Option<String> {
    let (host_domain, now) = (labels::host_domain(desired), Moment(now.as_millisecond()));
    let (store, trust) = match read_desired_certificates(secret, host_domain.as_deref(), now) {
        Ok(read) => read,
        Err(why) => return Some(why),
    };
    let why = check_external_names(&store, &trust.leaf, &desired.access.external.as_ref()?.domain).err()?;
    Some(format!("the Secret {} cannot be used: {why}", secret.metadata.name.as_deref().unwrap_or_default()))
}

/// Returns a warning if the certificate in this Secret works now, but will not survive its renewal.
pub fn certificate_warning(secret: &Secret, now: Timestamp) -> Option<String> {
    let (store, trust) = read_desired_certificates(secret, None, Moment(now.as_millisecond())).ok()?;
    store.is_self_signed(&trust.leaf).then(|| self_signed_advice().to_string())
}

/// Returns why the member Pods would be unschedulable even if these workers were empty.
pub fn worker_obstacle(desired: &Desired, nodes: &[Node]) -> Option<String> {
    let linux = nodes.iter().filter(|node| worker::runs_linux(node));
    let workers: Vec<Worker> = linux.map(|node| worker::worker_from_node(node, &desired.template)).collect();
    let allowed: Vec<&Worker> = workers.iter().filter(|worker| worker.excluded_by.is_none()).collect();
    if allowed.is_empty() {
        return Some(format!(
            "Pods cannot be scheduled on any worker: {}",
            workers.first()?.excluded_by.as_ref()?
        ));
    }
    let large_enough: Vec<&Worker> =
        allowed.into_iter().filter(|worker| worker.capacity != Some(0)).collect();
    if large_enough.is_empty() {
        return Some(
            "no worker is large enough for spec.resources; lower them, or add a larger worker".to_owned(),
        );
    }
    let zones: BTreeSet<_> = large_enough.iter().filter_map(|worker| worker.zone.as_ref()).collect();
    let scheduling = &desired.template.scheduling;
    let spreads = [
        ("node", scheduling.node, large_enough.len(), "workers"),
        ("zone", scheduling.zone, zones.len(), "zones"),
    ];
    spreads.into_iter().find_map(|(field, spread, available, unit)| {
        // Each entry is a spread rule, its mode, and how many workers or zones it needs if it is `Required`.
        let needs = [
            ("shard", spread.shard, desired.copies()),
            ("primaries", spread.primaries, 1),
            ("pods", spread.pods, 1),
        ];
        let (rule, _, needed) =
            needs.into_iter().find(|(_, mode, needed)| *mode == SpreadMode::Required && available < *needed)?;
        Some(format!(
            "scheduling.{field}.spread.{rule} is Required and needs {needed} {unit}, but only {available} can \
             run the Pods; add {unit}, or set it to Preferred"
        ))
    })
}
