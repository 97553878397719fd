//! Parses the test case lines for hostnames in the spec and on the nodes.

use valkey_cluster_core::model::addresses::announcement::{ENDPOINT_TYPE, HOST_NAME};
use valkey_cluster_core::model::{Observed, PodUid, Snapshot};
use valkey_cluster_core::resources::labels;

use super::base::rebuild_peer_lists;

/// Sets the stage that the cluster has reached in switching to hostnames: `off`, `asked` (only the spec has
/// them), `announced` (nodes announce them but still redirect by IP) or `used` (nodes redirect by hostname).
pub(super) fn apply_host_names(s: &mut Snapshot, state: &str) -> Result<(), String> {
    if state == "off" {
        s.desired.host_names = None;
        return Ok(());
    }
    s.desired.host_names = Some("cluster.local".to_owned());
    let endpoint_type = match state {
        "asked" => "addresses",
        "announced" => "announced",
        "used" => "names",
        _ => return Err(format!("unknown state {state:?}")),
    };
    let uids: Vec<PodUid> = s.valkey.nodes.keys().cloned().collect();
    uids.iter().try_for_each(|uid| self::set_endpoint_type(s, uid, endpoint_type))?;
    rebuild_peer_lists(s);
    Ok(())
}

/// Sets whether a node announces a hostname, and whether it redirects clients by IP or by hostname.
pub(super) fn set_endpoint_type(s: &mut Snapshot, uid: &PodUid, to: &str) -> Result<(), String> {
    let domain = labels::host_domain(&s.desired).ok_or("the spec does not ask for host names")?;
    let pod = s.kubernetes.pods.values().find(|pod| pod.uid == *uid).ok_or("no such Pod")?;
    let name = format!("{}.{domain}", pod.name);
    let (name, kind) = match to {
        "addresses" => (String::new(), "ip"),
        "announced" => (name, "ip"),
        "names" => (name, "hostname"),
        _ => return Err(format!("unknown: {to:?}")),
    };
    if let Some(Observed::Reported(node)) = s.valkey.nodes.get_mut(uid) {
        node.config.extend([(HOST_NAME.to_owned(), name), (ENDPOINT_TYPE.to_owned(), kind.to_owned())]);
    }
    Ok(())
}
