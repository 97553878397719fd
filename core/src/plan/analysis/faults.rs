//! Known bugs in the running Valkey versions and in the upgrade to the desired version.

use std::collections::{BTreeMap, BTreeSet};

use super::formation::was_formed;
use crate::model::advice::Warning;
use crate::model::{Version, known_faults};
use crate::view::{ClusterView, Member};

/// Returns the warnings about known bugs in a pending upgrade and in the running versions.
pub(crate) fn fault_warnings(v: &ClusterView<'_>) -> Vec<Warning> {
    upgrade_faults(v)
        .into_iter()
        .chain(was_formed(v).then(|| running_faults(v)).into_iter().flatten())
        .collect()
}

/// Returns the known bugs in each running version. A bug that depends on a setting is reported if any node
/// has that setting, so that the message stays stable while new nodes are being configured.
fn running_faults(v: &ClusterView<'_>) -> Vec<Warning> {
    let versions: BTreeSet<Version> = v.responding().map(|(_, node)| node.version).collect();
    let setting =
        |key: &str| v.responding().filter_map(|(_, node)| node.config.get(key)).max().map(String::as_str);
    let valkey_faults =
        versions.into_iter().filter_map(|version| known_faults::running_version_warning(version, setting));
    let search_fault =
        v.responding().find_map(|(_, node)| known_faults::search_warning(node.modules.search_version));
    valkey_faults.chain(search_fault).collect()
}

/// Returns the known bugs in upgrading from the versions that hold data to the desired version.
pub(crate) fn upgrade_faults(v: &ClusterView<'_>) -> Option<Warning> {
    let running_versions: BTreeSet<Version> =
        v.responding().filter(|(_, n)| n.keys > 0).map(|(_, n)| n.version).collect();
    // If the image tag has no version, use the version reported by the first Pod of this revision.
    let is_current = |(m, _): &(&Member<'_>, _)| m.pod.revision == v.snapshot.revision;
    let target_version = known_faults::parse_image_version(&v.snapshot.desired.template.image)
        .or_else(|| Some(v.responding().find(is_current)?.1.version))?;
    let faults: BTreeMap<&str, &str> = running_versions
        .into_iter()
        .flat_map(|from| known_faults::upgrade_faults_between(from, target_version))
        .map(|fault| (fault.warning, fault.id))
        .collect();
    let (texts, mut ids): (Vec<&str>, Vec<&str>) = faults.into_iter().unzip();
    ids.sort_unstable();
    let image = &v.snapshot.desired.template.image;
    (!ids.is_empty()).then(|| Warning {
        advice: format!("{image}: {}", texts.join("; ")).into(),
        id: format!("{image}/{}", ids.join("+")),
    })
}
