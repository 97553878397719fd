//! Results of probing the addresses and hostnames that are announced to clients.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::model::ids::{Moment, NodeId, Shard};

/// How long a probe must keep failing before it is reported, in milliseconds. GKE's kube-proxy can take 10 s.
const BROKEN_AFTER_MS: i64 = 15_000;

/// The probe interval for a working target, in milliseconds.
const RECHECK_MS: i64 = 30_000;

/// The probe interval for a broken target, in milliseconds. Each timeout delays the whole
/// reconciliation.
const RETRY_BROKEN_MS: i64 = 5_000;

/// The retry interval for a target that is not yet considered broken, in milliseconds. It also delays the first
/// probe of a new hostname, because DNS would cache a negative answer.
const RETRY_MS: i64 = 1_000;

/// The maximum number of probes per reconciliation.
const MAX_PROBES_PER_PASS: usize = 16;

/// A condition that the operator checks over the network.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Probe {
    /// A new connection to this cluster IP reaches this node.
    Route(IpAddr, NodeId),
    /// DNS resolves the hostname of the stable address with this shard and index.
    Name(Shard, u16),
    /// The given name is the Kubernetes cluster's DNS domain.
    Domain(String),
}

/// The overall result of a probe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The probe succeeds.
    Works,
    /// The probe has not run yet, or has only just started failing.
    Pending,
    /// The probe keeps failing.
    Broken,
}

/// The results of the currently tracked probes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Probes(BTreeMap<Probe, Record>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Record {
    /// The last conclusive result.
    result: Option<bool>,
    /// When the result last changed.
    since: Moment,
    tried_at: Moment,
    has_worked: bool,
}

impl Record {
    fn new(now: Moment) -> Self {
        Self { result: None, since: now, tried_at: now, has_worked: false }
    }

    /// Whether the result, or the lack of one, has stayed the same for at least `BROKEN_AFTER_MS`.
    fn is_unchanged_for_long(&self) -> bool {
        self.tried_at.since(self.since) >= BROKEN_AFTER_MS
    }

    fn interval_ms(&self, probe: &Probe) -> i64 {
        match (self.result, probe) {
            (Some(true), _) => RECHECK_MS,
            (None, Probe::Name(..) | Probe::Domain(_)) if self.is_unchanged_for_long() => RECHECK_MS,
            _ if self.is_unchanged_for_long() => RETRY_BROKEN_MS,
            // Clients are waiting for a new route, so probe it in every reconciliation.
            (_, Probe::Route(..)) if !self.has_worked => 0,
            // Unlike a new hostname, the domain already exists, so its first probe need not wait.
            (None, Probe::Domain(_)) if self.tried_at == self.since => 0,
            _ => RETRY_MS,
        }
    }
}

impl Probes {
    /// Starts tracking new probes, drops obsolete ones, and returns the probes that are due.
    pub fn select(&mut self, desired: BTreeSet<Probe>, now: Moment) -> Vec<Probe> {
        self.0.retain(|probe, _| desired.contains(probe));
        for probe in desired {
            self.0.entry(probe).or_insert(Record::new(now));
        }
        let mut due: Vec<_> = self
            .0
            .iter()
            .filter(|(probe, record)| now.since(record.tried_at) >= record.interval_ms(probe))
            .collect();
        due.sort_by_key(|(_, record)| (record.result == Some(true), record.tried_at));
        due.into_iter().take(MAX_PROBES_PER_PASS).map(|(probe, _)| probe.clone()).collect()
    }

    /// Records a result. `None` means that the probe was inconclusive.
    pub fn record(&mut self, probe: Probe, result: Option<bool>, now: Moment) {
        let record = self.0.entry(probe).or_insert(Record::new(now));
        record.tried_at = now;
        record.has_worked |= result == Some(true);
        if result.is_some() && result != record.result {
            (record.result, record.since) = (result, now);
        }
    }

    /// Returns a probe's verdict. An untracked probe counts as working. So does a DNS probe that has had no
    /// conclusive result for its first `BROKEN_AFTER_MS`, because a `NetworkPolicy` may keep the operator from
    /// reaching DNS.
    pub fn verdict(&self, probe: &Probe) -> Verdict {
        let Some(record) = self.0.get(probe) else { return Verdict::Works };
        match (record.result, probe) {
            (Some(true), _) => Verdict::Works,
            (Some(false), _) if record.is_unchanged_for_long() => Verdict::Broken,
            (None, Probe::Name(..) | Probe::Domain(_)) if record.is_unchanged_for_long() => Verdict::Works,
            _ => Verdict::Pending,
        }
    }

    /// Whether the probe used to succeed and is now failing.
    pub fn has_regressed(&self, probe: &Probe) -> bool {
        self.0.get(probe).is_some_and(|record| record.has_worked && record.result == Some(false))
    }

    /// Whether more probes are needed soon to reach a verdict.
    pub fn are_pending(&self) -> bool {
        self.0.values().any(|record| record.result != Some(true) && !record.is_unchanged_for_long())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a reconciliation every 500 ms, recording `result` whenever `probe` is due. Returns how often it was.
    fn run(probes: &mut Probes, probe: &Probe, seconds: std::ops::Range<i64>, result: Option<bool>) -> usize {
        let mut count = 0;
        for now in (seconds.start * 1000..seconds.end * 1000).step_by(500).map(Moment) {
            for due in probes.select([probe.clone()].into(), now) {
                probes.record(due, result, now);
                count += 1;
            }
        }
        count
    }

    #[test]
    fn rechecks_working_route_infrequently() {
        let (mut probes, route) = (Probes::default(), Probe::Route([10, 0, 0, 1].into(), NodeId::new("a")));
        run(&mut probes, &route, 0..10, Some(false));
        assert_eq!(probes.verdict(&route), Verdict::Pending);
        assert_eq!(run(&mut probes, &route, 10..100, Some(true)), 3);
        run(&mut probes, &route, 100..116, Some(false));
        assert_eq!((probes.verdict(&route), probes.has_regressed(&route)), (Verdict::Broken, true));
        run(&mut probes, &route, 116..122, Some(true));
        assert_eq!(probes.verdict(&route), Verdict::Works);
    }

    #[test]
    fn dns_outage_keeps_verdict() {
        let name = Probe::Name(Shard(0), 0);
        for (before, verdict) in
            [(Some(true), Verdict::Works), (Some(false), Verdict::Broken), (None, Verdict::Works)]
        {
            let mut probes = Probes::default();
            run(&mut probes, &name, 0..20, before);
            run(&mut probes, &name, 20..200, None);
            assert_eq!(probes.verdict(&name), verdict, "{before:?}");
        }
    }
}
