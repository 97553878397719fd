//! Simulates observations: Pods from the API server, and a report from each node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use testkit::defaults;
use valkey_cluster_operator::api::ValkeyClusterStatus;
use valkey_cluster_operator::model::addresses::PodAddresses;
use valkey_cluster_operator::model::addresses::announcement::announced_address_in;
use valkey_cluster_operator::model::full_sync::FullSyncs;
use valkey_cluster_operator::model::history::UNREACHABLE;
use valkey_cluster_operator::model::modules::LoadedModules;
use valkey_cluster_operator::model::node::{self, ClusterCounters};
use valkey_cluster_operator::model::node_summary::ProbeResult;
use valkey_cluster_operator::model::pod::running_pods_by_address;
use valkey_cluster_operator::model::rollout::Rollout;
use valkey_cluster_operator::model::{
    KubernetesState, NodeId, NodeReport, Object, ObservationHistory, Observed, Peer, Peers, Pod, PodName,
    PodUid, ProbeFailure, ReplicationLink, Role, SecretState, Snapshot, UserRequests, ValkeyState,
    WriteState, valkey_config,
};
use valkey_cluster_operator::plan::record::hand_over_request;
use valkey_cluster_operator::resources::rollout::add_rollout;
use valkey_cluster_operator::state::history::PassHistory;
use valkey_cluster_operator::state::sampling::{ReportSampler, Sampling, ShardMembership};
use valkey_cluster_operator::valkey::protocol::{ReplicaLine, Replication};
use valkey_cluster_operator::view::ClusterView;
use valkey_cluster_operator::view::history::nodes_on_returned_workers;

use crate::sim::TICK_MS;
use crate::sim::evictions::desired_budgets;
use crate::sim::state::operator::Operator;
use crate::sim::valkey::{Node, Valkey};
use crate::sim::world::World;

impl World {
    /// Observes the current state.
    pub(crate) fn snapshot(&self, operator: &mut Operator) -> Snapshot {
        let pods = self.kube.pods.iter().map(|(n, o)| (n.clone(), o.pod.clone())).collect();
        self.snapshot_with(pods, operator)
    }

    /// Observes the nodes of these Pods, which may come from a stale cache.
    pub(crate) fn snapshot_with(&self, pods: BTreeMap<PodName, Pod>, operator: &mut Operator) -> Snapshot {
        let Operator { applied, monitors, history, .. } = operator;
        let PassHistory { observations, sampler, .. } = history;
        let routes = self.services.all.values().filter_map(|service| service.route.as_ref());
        let addresses = observations.clients.pod_addresses.with_holders(routes);
        let nodes = self.probe_pods(&pods, observations, &addresses, sampler);
        let podless_nodes = self.podless_nodes(&nodes, &addresses);
        let certificates = self.observed_certificates(&pods);
        let valkey = ValkeyState { nodes, podless_nodes, applied: applied.clone(), ..ValkeyState::default() };
        let recorded = self.recorded_state();
        let desired = self.effective_spec(self.spec_with_fallback(observations), &pods, &valkey, &recorded);
        let mut snapshot = Snapshot {
            now: self.moment(),
            revision: Self::revision(&desired),
            desired,
            rollout: Rollout::default(),
            low_timeout_budget: 40,
            monitors: monitors.clone(),
            history: observations.clone(),
            leadership: self.leadership_of(self.acting_process()),
            api_silence_ms: (self.now - self.acting_process().api_contact_at) * TICK_MS,
            kubernetes: KubernetesState {
                outdated_objects: self.kube.drifted.clone(),
                pods,
                workers: Arc::new(self.kube.observed_workers()),
                transfers: self.transfers.pods.clone(),
                identity: Some("simulated".to_owned()),
                ..KubernetesState::default()
            },
            secrets: SecretState {
                credentials_known: true,
                certificates,
                system_users: Some(self.system_secret.password_hashes()),
                backup_keys_version: Some(self.transfers.key_secret_version.to_string()),
                ..self.generated_secrets()
            },
            valkey,
            recorded,
            requests: UserRequests {
                backup: self.transfers.request.clone(),
                verification: self.transfers.verification.clone(),
                rewind: self.transfers.rewind.clone(),
                password_rotation: self.system_secret.requested.to_string(),
                accept_loss: self.resource.accept_loss.clone(),
                refill: self.resource.refill.clone(),
                declared_dead: self.resource.declared_dead.clone(),
                hand_over: self.resource.hand_over.as_ref().map(|target| {
                    hand_over_request(
                        target,
                        self.resource.status.as_ref().unwrap_or(&ValkeyClusterStatus::default()),
                    )
                }),
            },
        };
        add_rollout(&mut snapshot);
        self.observe_services(&mut snapshot);
        self.probe_addresses(&mut snapshot);
        if self.kube.budgets != desired_budgets(&snapshot) {
            snapshot.kubernetes.outdated_objects.insert(Object::Budget);
        }
        if snapshot
            .desired
            .template
            .startup_config
            .as_ref()
            .is_some_and(|new| *new != self.start_settings_in_file())
        {
            snapshot.kubernetes.outdated_objects.insert(Object::ConfigMap);
        }
        if !observations.safety.departed.is_empty() {
            let view = ClusterView::new(&snapshot);
            let returned: Vec<_> = nodes_on_returned_workers(&view)
                .map(|(id, ip)| (id.clone(), self.probe_by_id(id, ip, &addresses)))
                .collect();
            snapshot.valkey.podless_nodes.extend(returned);
        }
        snapshot
    }

    /// Observes the node of every running Pod. In a large cluster, the first round fetches only a summary
    /// from most nodes, and `sampler` then selects those that need a full report in a second round.
    fn probe_pods(
        &self,
        pods: &BTreeMap<PodName, Pod>,
        observations: &ObservationHistory,
        addresses: &PodAddresses,
        sampler: &mut ReportSampler,
    ) -> BTreeMap<PodUid, Observed<NodeReport>> {
        let running = running_pods_by_address(pods);
        let running: BTreeMap<PodUid, (IpAddr, &Pod)> =
            running.into_iter().map(|(ip, pod)| (pod.uid.clone(), (ip, pod))).collect();
        // Like the real operator, fetch a full report from every node during formation.
        let node_threshold =
            if self.resource.formation_complete { self.sampling.node_threshold } else { usize::MAX };
        let mut observed = match sampler.first_round(
            &running.keys().cloned().collect(),
            Sampling { node_threshold, ..self.sampling },
            self.moment(),
        ) {
            None => running.iter().map(|(uid, (ip, _))| (uid.clone(), self.probe(*ip, addresses))).collect(),
            Some(first) => {
                let results = running.iter().map(|(uid, (ip, _))| {
                    (uid.clone(), self.probe_result(*ip, addresses, !first.needs_full_report.contains(uid)))
                });
                let results: BTreeMap<PodUid, ProbeResult> = results.collect();
                let shards = ShardMembership::new(pods.values(), self.resource.desired.copies());
                let is_long_unreachable =
                    |uid: &PodUid| observations.unreachable_for(uid, self.moment()) >= UNREACHABLE;
                let second = sampler.second_round(&first, &results, &shards, is_long_unreachable);
                let full_reports = second
                    .needs_full_report
                    .iter()
                    .map(|uid| (uid.clone(), self.probe_result(running[uid].0, addresses, false)));
                let full_reports = full_reports.collect();
                sampler.finish(second, results, full_reports)
            }
        };
        for (uid, observed) in &mut observed {
            observed.discard_if_other_pod(&running[uid].1.name);
        }
        node::share_equal_peer_lists(observed.values_mut());
        observed
    }

    /// Returns a node's summary or full report.
    fn probe_result(&self, ip: IpAddr, addresses: &PodAddresses, summary_only: bool) -> ProbeResult {
        let report = match self.probe(ip, addresses) {
            Observed::Reported(report) => report,
            Observed::Unreachable(why) => return ProbeResult::Silent(why),
            Observed::NotProbed => unreachable!("the node was probed"),
        };
        let node = &self.valkey.nodes[&report.id];
        let owned = node.peers.values().fold(node.slots.clone(), |all, e| all.or(&e.slots));
        let owners = node.peers.values().filter(|e| !e.slots.is_empty()).count();
        let counters = ClusterCounters {
            known_nodes: u32::try_from(node.peers.len()).unwrap() + 1,
            size: u32::try_from(owners + usize::from(!node.slots.is_empty())).unwrap(),
            current_epoch: node.current_epoch,
            slots_assigned: owned.len(),
        };
        if !summary_only {
            return ProbeResult::Full(Box::new(report), counters);
        }
        defaults::summarize_report(report, counters, |of| node.peers.get(of).and_then(|e| e.ip))
    }

    /// Queries the node at an address. A node from another cluster (`cluster != 0`) rejects the operator's
    /// password.
    fn probe(&self, ip: IpAddr, addresses: &PodAddresses) -> Observed<NodeReport> {
        match self.valkey.nodes.values().find(|n| n.ip == ip) {
            _ if self.is_hidden(ip) => Observed::Unreachable(ProbeFailure::Timeout),
            None if !self.valkey.refuses_connections(ip) => Observed::Unreachable(ProbeFailure::Timeout),
            None => Observed::Unreachable(ProbeFailure::Refused),
            Some(n) if self.valkey.firewall_resets(&n.worker, self.acting_process().worker.as_ref()) => {
                Observed::Unreachable(ProbeFailure::Refused)
            }
            Some(n) if n.answers_busy() && self.reaches_worker(self.acting_process(), &n.worker) => {
                Observed::Unreachable(ProbeFailure::Busy)
            }
            Some(n)
                if !self.can_query(self.acting_process(), n)
                    && !n.is_blocked()
                    && self.reaches_worker(self.acting_process(), &n.worker) =>
            {
                Observed::Unreachable(ProbeFailure::TooManyClients)
            }
            Some(n) if !self.can_query(self.acting_process(), n) => {
                Observed::Unreachable(ProbeFailure::Timeout)
            }
            Some(n) if n.cluster != 0 || !self.system_secret.can_log_in(&n.users) => {
                Observed::Unreachable(ProbeFailure::Auth)
            }
            Some(n) => {
                let mut report = self.report(n);
                addresses.restore_pod_ips(&mut report.peers);
                Observed::Reported(report)
            }
        }
    }

    /// Queries the nodes that appear in peer lists but have no Pod, at their listed addresses.
    fn podless_nodes(
        &self,
        nodes: &BTreeMap<PodUid, Observed<NodeReport>>,
        addresses: &PodAddresses,
    ) -> BTreeMap<NodeId, Observed<NodeReport>> {
        let reports: Vec<&NodeReport> = nodes.values().filter_map(Observed::reported).collect();
        let pod_node_ids: BTreeSet<&NodeId> = reports.iter().map(|n| &n.id).collect();
        let mut out = BTreeMap::new();
        for (id, peer) in reports
            .iter()
            .flat_map(|n| n.peers.iter())
            .filter(|(id, p)| !p.handshake && !pod_node_ids.contains(id))
        {
            let Some(ip) = peer.ip else { continue };
            out.insert(id.clone(), self.probe_by_id(id, ip, addresses));
        }
        out
    }

    /// Returns the report of the node with this id. If another node now has its address, this counts as a
    /// refused connection.
    fn probe_by_id(&self, id: &NodeId, ip: IpAddr, addresses: &PodAddresses) -> Observed<NodeReport> {
        match self.probe(ip, addresses) {
            Observed::Reported(other) if other.id != *id => Observed::Unreachable(ProbeFailure::Refused),
            observed => observed,
        }
    }

    fn report(&self, node: &Node) -> NodeReport {
        let setting_names =
            valkey_config::settings_to_read(&self.resource.desired, self.kube.pods.values().map(|o| &o.pod));
        let role = match &node.replica_of {
            None => Role::Primary { slots: node.slots.clone() },
            Some(of) => Role::Replica { of: of.clone(), link: replication_link(node) },
        };
        NodeReport {
            id: node.id.clone(),
            version: node.version,
            uptime_ms: (self.now - node.started) * TICK_MS,
            role,
            open_slots: crate::sim::valkey::slot_migration::open_slots(node),
            slot_migrations: crate::sim::valkey::slot_migration::reported_migrations(
                &self.valkey,
                node,
                self.now,
            ),
            memory: Some(node.reported_memory(self.valkey.load)),
            state_ok: node.state_ok,
            epoch: node.epoch,
            peers: peers(node),
            online_replicas: online_replicas(&self.valkey, node),
            syncs: FullSyncs { readers: self.count_readers(node), ..self.valkey.full_syncs(node) },
            modules: LoadedModules::default(),
            writes: WriteState::default(),
            write_history: node.write_history.clone(),
            keys: node.key_count(self.valkey.load),
            redirects: self.rejections_by(&node.id),
            evicted_clients: 0,
            hand_overs: node.hand_overs,
            loading: node.repl.loading,
            replication_enabled: node.replication_enabled,
            users: Some(node.users.clone()),
            primary_password: Some(node.primary_password.clone()),
            config: setting_names
                .into_iter()
                .filter_map(|k| node.config.get(&k).map(|v| (k, v.clone())))
                .collect(),
        }
    }
}

/// Returns a node's reply to `INFO replication`.
pub(crate) fn replication_state(valkey: &Valkey, node: &Node) -> Replication {
    if node.replica_of.is_some() {
        return Replication::Replica {
            host: String::new(),
            link: replication_link(node),
            down_seconds: None,
        };
    }
    let line = |ip| ReplicaLine { ip, port: 6379, online: true, offset: 0, lag: 0 };
    let replicas = online_replicas(valkey, node).into_iter().map(line).collect();
    Replication::Primary { replicas, offset: node.write_history.end.offset }
}

/// Returns the state of a replica's link to its primary. Its offset is comparable with the one in the primary's
/// write history, and is 0 only before the first sync.
pub(crate) fn replication_link(node: &Node) -> ReplicationLink {
    let offset = if node.repl.synced { node.write_history.end.offset.max(1) } else { 0 };
    ReplicationLink { up: node.repl.up, syncing: node.repl.sync_until.is_some(), offset, idle_seconds: 0 }
}

/// Returns a node's peer list, including its own entry.
fn peers(node: &Node) -> Peers {
    let own_entry = Peer {
        ip: announced_address_in(&node.config).or(Some(node.ip)),
        announced: None,
        replica_of: node.replica_of.clone(),
        slots: node.slots.clone(),
        epoch: node.epoch,
        handshake: false,
        failed: false,
        suspected: false,
        connected: true,
        answers: true,
        endpoint: None,
    };
    let others = node.peers.iter().map(|(id, e)| (id.clone(), peer(e)));
    Peers::shared(Arc::new(others.chain([(node.id.clone(), own_entry)]).collect()), node.id.clone())
}

fn peer(e: &crate::sim::valkey::Entry) -> Peer {
    Peer {
        ip: e.ip.map(|ip| e.announced.unwrap_or(ip)),
        announced: None,
        replica_of: e.replica_of.clone(),
        slots: e.slots.clone(),
        epoch: e.epoch,
        handshake: e.handshake,
        failed: e.failed,
        suspected: e.suspected && !e.failed,
        connected: e.connected,
        answers: e.answers,
        endpoint: None,
    }
}

/// Returns the replicas that the primary reports as online, including replicas that are still loading.
fn online_replicas(valkey: &Valkey, primary: &Node) -> BTreeSet<IpAddr> {
    let replicas = valkey.nodes.values().filter(|r| r.repl.partner.as_ref() == Some(&primary.id));
    replicas.filter(|r| r.repl.up || r.repl.loading).map(|r| r.ip).collect()
}
