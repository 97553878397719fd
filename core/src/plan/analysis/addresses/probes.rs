//! Selects the addresses and hostnames to probe, and the nodes whose client activity to sample.

use std::collections::BTreeSet;

use super::connections::rerouted_services;
use super::host_names;
use crate::model::addresses::activity::Activity;
use crate::model::addresses::probes::{Probe, Verdict};
use crate::model::{LeadershipState, NodeId, Snapshot};
use crate::resources::addresses::name_slices;
use crate::resources::labels;
use crate::view::ClusterView;

/// Records in the snapshot's history which probes to run and which nodes to sample, and returns the probes that are
/// due. The caller then runs them and records the results in the history. It also samples the client activity of
/// each node in `history.clients.activity`. Only the leader probes and samples.
pub fn select_probes(s: &mut Snapshot) -> Vec<Probe> {
    let (mut probes, mut watched) = (BTreeSet::new(), BTreeSet::new());
    if s.leadership == LeadershipState::Leader {
        let v = ClusterView::new(s);
        probes.extend(routes(&v).into_iter().chain(names(s)));
        watched = nodes_to_sample(&v);
    }
    let history = &mut s.history.clients;
    history.activity.retain(|node, _| watched.contains(node));
    for node in watched {
        history.activity.entry(node).or_insert(Activity::new(s.now));
    }
    history.probes.select(probes, s.now)
}

/// Returns the domain in which a [`Probe::Name`] is looked up, or `None` while no domain can be used.
pub fn probe_domain(v: &ClusterView<'_>) -> Option<String> {
    if host_names::domain_verdict(v) == Verdict::Works {
        return labels::host_domain(&v.snapshot.desired);
    }
    host_names::domain_in_use(v).map(str::to_owned)
}

/// Returns a probe for each Service route that leads to a responsive node. During formation, only routes whose address
/// has a holder are probed.
fn routes(v: &ClusterView<'_>) -> Vec<Probe> {
    let s = v.snapshot;
    let in_use =
        s.kubernetes.routes().filter(|(_, route)| route.holder.is_some() || s.recorded.formation_complete);
    let probes = in_use.filter_map(|(target, route)| {
        let selected = v.members(route.to.0).iter().find(|m| m.pod.place() == route.to)?;
        Some(Probe::Route(s.kubernetes.service(target)?.ip?, selected.node()?.id.clone()))
    });
    probes.collect()
}

/// Returns the DNS probes. External names are skipped, because they may only resolve outside
/// Kubernetes.
fn names(s: &Snapshot) -> Vec<Probe> {
    let (Some(domain), None) = (&s.desired.host_names, &s.desired.access.external) else { return Vec::new() };
    let mut probes = vec![Probe::Domain(domain.clone())];
    for (shard, names) in name_slices::host_names(s) {
        probes.extend(names.into_keys().map(|index| Probe::Name(shard, index)));
    }
    probes
}

/// Returns the nodes that may have stuck clients: they reject clients, or a Service was routed away from them.
fn nodes_to_sample(v: &ClusterView<'_>) -> BTreeSet<NodeId> {
    let watched = v
        .responding()
        .filter(|(member, node)| node.refuses_clients() || !rerouted_services(v, member, node).is_empty());
    watched.map(|(_, node)| node.id.clone()).collect()
}
