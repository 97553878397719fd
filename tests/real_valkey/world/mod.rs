//! A test environment with real Valkey processes. The real operator talks to an in-process API server,
//! and simulated kubelets run Pods as processes on loopback addresses.

mod certificates;
mod clients;
mod events;
mod one_shard;
mod operator;
mod operator_faults;
mod user;
mod workers;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use simulation::api_server::ApiServer;
use simulation::sim::run::script::{Action, Script, TargetPod};
use simulation::sim::state::start::Start;
use testkit::valkey::binaries_by_version;
use valkey_cluster_operator::model::{NodeReport, Observed, Phase, PodUid, Version};
use valkey_cluster_operator::observe::kubernetes as read;
use valkey_cluster_operator::observe::valkey::{Probe, ProbeLimits, observe_nodes};
use valkey_cluster_operator::util::mutex::lock;
use valkey_cluster_operator::valkey::{ConnectOptions, FredConnector};

use crate::world::clients::Clients;
pub(crate) use crate::world::operator::FAILED_STEPS_PREFIX;
use crate::world::operator::{MIN_IDLE_TIME, Operator, PlanLog};
use crate::world::operator_faults::PendingFaults;
pub(crate) use crate::world::operator_faults::SetWriteFault;
use crate::world::user::User;
use crate::world::workers::Machines;

/// The namespace of the cluster.
pub(crate) const NAMESPACE: &str = "ns";
/// Interval between ticks.
const TICK_INTERVAL: Duration = Duration::from_millis(40);
/// A run is considered stalled if no new plan appears for this long. This exceeds the one-minute cooldown
/// before a member may be moved, plus a stable cluster's requeue interval, even on a busy machine.
const STALL_TIMEOUT: Duration = Duration::from_secs(150);
/// Overall timeout, for runs that never stop producing new plans.
const RUN_TIMEOUT: Duration = Duration::from_mins(30);
/// How long to wait for the Pod that an event targets, since real and simulated timing differ slightly.
const FIND_POD_TIMEOUT: Duration = Duration::from_secs(20);

/// Workers, operators, clients and a user, with one cluster.
pub(crate) struct World {
    pub machines: Machines,
    pub user: User,
    pub clients: Clients,
    pub began: Instant,
    operators: Vec<Operator>,
    pub faults: Arc<Mutex<PendingFaults>>,
    pub api: ApiServer,
    /// Whether the operators read only a few nodes' peer lists in each pass, as they do for large clusters.
    sampled_observations: bool,
    log: PlanLog,
    /// The settings that [`World::nodes`] reads.
    setting_names: Vec<String>,
}

impl World {
    /// Creates a cluster and starts an operator.
    pub(crate) fn new(start: &Start, setting_names: Vec<String>) -> Self {
        let mut this = Self::without_operator(start, setting_names);
        this.set_operators(1);
        this
    }

    fn without_operator(start: &Start, setting_names: Vec<String>) -> Self {
        let api = ApiServer::default();
        api.use_real_timestamps();
        Self {
            machines: Machines::new(api.separate_handle(), start, binaries_by_version()),
            user: User::new(&api.separate_handle(), start),
            operators: Vec::new(),
            faults: Arc::default(),
            clients: Clients::start(),
            api,
            sampled_observations: start.sampled_observations,
            log: Arc::default(),
            setting_names,
            began: Instant::now(),
        }
    }

    /// Like [`World::new`], for three shards with one replica each on three workers.
    pub(crate) fn three_shards(version: Version) -> Self {
        let script: Script = "cluster 3x1 workers 3".parse().unwrap();
        Self::new(&Start { version, ..script.start }, Vec::new())
    }

    /// Sets the number of operators.
    pub(crate) fn set_operators(&mut self, operators: usize) {
        self.operators.truncate(operators);
        while self.operators.len() < operators {
            self.operators.push(Operator::start(
                &self.api,
                &self.faults,
                self.sampled_observations,
                &self.log,
            ));
        }
    }

    /// Runs the simulated scheduler and kubelets once, restarts crashed operators and updates the clients.
    pub(crate) async fn tick(&mut self) {
        self.machines.tick().await;
        lock(&self.faults).hidden = self.machines.hidden();
        for operator in &mut self.operators {
            if operator.is_dead() {
                *operator = Operator::start(&self.api, &self.faults, self.sampled_observations, &self.log);
            }
        }
        if !lock(&self.clients.state).writing {
            let ready = self.pods().iter().filter_map(read::observed_pod).any(|p| p.gate == Some(true));
            lock(&self.clients.state).writing = ready;
        }
        {
            let mut state = lock(&self.clients.state);
            state.tls = self.user.issued.client();
            state.seeds = self.machines.running().into_iter().map(|(_, at)| at).collect();
            state.without_replicas = self.user.replicas == 0;
        }
        tokio::time::sleep(TICK_INTERVAL).await;
    }

    /// Keeps ticking until `pause` has elapsed. Returns early if all workers are healthy and the
    /// operators are idle, because nothing else would happen.
    pub(crate) async fn wait_for_pause(&mut self, since: Instant, pause: Duration) {
        while since.elapsed() < pause
            && !(self.machines.are_all_healthy() && !self.user.paused && self.is_idle(since))
        {
            self.tick().await;
        }
    }

    /// Whether all operators have been idle for at least [`MIN_IDLE_TIME`] after `since`.
    pub(crate) fn is_idle(&self, since: Instant) -> bool {
        let idle =
            |o: &Operator| o.idle_since(since).is_some_and(|at| at.max(since).elapsed() >= MIN_IDLE_TIME);
        !self.operators.is_empty() && self.operators.iter().all(idle)
    }

    /// Waits until all operators have reconciled after `since` and become idle.
    pub(crate) async fn wait_until_idle(&mut self, since: Instant) -> Result<(), String> {
        let began = Instant::now();
        while !self.is_idle(since) {
            self.check_progress(began).map_err(|why| format!("the operator is still busy: {why}"))?;
            self.tick().await;
        }
        Ok(())
    }

    /// Like [`World::wait_until_idle`], but panics with the plan log on timeout.
    pub(crate) async fn settle(&mut self, since: Instant) {
        if let Err(why) = self.wait_until_idle(since).await {
            panic!("{why}\n{}", self.plan_log());
        }
    }

    /// Returns an error if the run makes no progress or takes too long.
    pub(crate) fn check_progress(&self, began: Instant) -> Result<(), String> {
        let last_progress = lock(&self.log).last().map_or(began, |(at, _)| (*at).max(began));
        if last_progress.elapsed() > STALL_TIMEOUT {
            return Err(format!(
                "no progress for {STALL_TIMEOUT:?}; last plan:\n{}",
                self.plans().pop().unwrap_or_default()
            ));
        }
        if self.began.elapsed() > RUN_TIMEOUT {
            return Err(format!("the run timed out after {RUN_TIMEOUT:?}"));
        }
        Ok(())
    }

    pub(crate) fn pods(&self) -> Vec<Pod> {
        self.api.all()
    }

    /// Queries all reachable nodes with the operator's observation code, trying plaintext first and
    /// then TLS.
    pub(crate) async fn nodes(&self) -> BTreeMap<String, NodeReport> {
        let mut reports = BTreeMap::new();
        let tls = self.user.issued.client();
        for tls in [None].into_iter().chain(tls.map(Some)) {
            let running = self.machines.running().into_iter().filter(|(uid, _)| !reports.contains_key(uid));
            let probes: Vec<Probe> =
                running.map(|(uid, addr)| Probe { uid: PodUid::new(uid), addr, silent: false }).collect();
            let access = ConnectOptions { tls, ..ConnectOptions::default() };
            let observed =
                observe_nodes(&probes, &self.setting_names, &access, &FredConnector, &ProbeLimits::default())
                    .await;
            reports.extend(observed.into_iter().filter_map(|(uid, observed)| match observed {
                Observed::Reported(report) => Some((uid.to_string(), report)),
                _ => None,
            }));
        }
        reports
    }

    /// Returns the Pod that an event refers to.
    pub(crate) async fn find(&mut self, target_pod: &TargetPod) -> Result<Pod, String> {
        let began = Instant::now();
        loop {
            let nodes = self.nodes().await;
            let owns_slots = |p: &Pod| p.uid().and_then(|uid| nodes.get(&uid)).map(|n| !n.slots().is_empty());
            let is_target = |p: &&Pod| {
                let Some(pod) = read::observed_pod(p) else { return false };
                match target_pod {
                    TargetPod::Primary(s) => pod.shard.0 == *s && owns_slots(p) == Some(true),
                    // The replica may have been elected sooner than in the simulation. If no replica
                    // appears in time, fall back to a running Pod whose node does not reply, such as the
                    // former primary.
                    TargetPod::Replica(s) => {
                        let silent = pod.phase == Phase::Running && began.elapsed() > FIND_POD_TIMEOUT / 4;
                        pod.shard.0 == *s && owns_slots(p).map_or(silent, |owns_slots| !owns_slots)
                    }
                    TargetPod::Pod(s, i) => pod.shard.0 == *s && pod.index == *i,
                }
            };
            if let Some(pod) = self.pods().iter().find(is_target) {
                return Ok(pod.clone());
            }
            if began.elapsed() > FIND_POD_TIMEOUT {
                return Err(format!("there is no {target_pod}"));
            }
            self.tick().await;
        }
    }

    /// Returns the running operators' count of completed steps with this `step` metric label.
    pub(crate) fn steps_done(&self, step: &str) -> u64 {
        self.operators.iter().map(|operator| operator.steps_done(step)).sum()
    }

    /// Returns all operators' plans, oldest first.
    pub(crate) fn plans(&self) -> Vec<String> {
        lock(&self.log).iter().map(|(_, plan)| plan.clone()).collect()
    }

    /// Formats all operators' plans with timestamps.
    pub(crate) fn plan_log(&self) -> String {
        let line = |(at, plan): &(Instant, String)| {
            let indented: Vec<String> = plan.lines().map(|l| format!("          {l}\n")).collect();
            format!("{:>6.1} s\n{}", (*at - self.began).as_secs_f64(), indented.concat())
        };
        lock(&self.log).iter().map(line).collect()
    }

    /// Records an event in the plan log.
    pub(crate) fn log_event(&self, action: &Action) {
        lock(&self.log).push((Instant::now(), format!("** {action}\n")));
    }
}
