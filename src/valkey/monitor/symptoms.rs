//! Derives from a node's counters whether its clients keep getting errors, and whether they rely on `WAITAOF`.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::model::writes::{ClientSymptoms, Rejection};
use crate::valkey::protocol::client_list::{MAX_LISTED_CLIENTS, client_field, is_blocked};

/// An error counts as recurring if two polls within this time have seen more of it. It is shorter than a scrape
/// interval, so that one burst cannot raise an alert.
const RECURS_WITHIN: Duration = Duration::from_secs(20);
/// How long clients count as using `WAITAOF` after the last sign of it.
const WAITAOF_MEMORY: Duration = Duration::from_mins(10);
/// The least time between two searches for blocked clients.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);

/// The counters in one `INFO` reply that has all sections.
#[derive(Clone, Default, Debug)]
pub(super) struct Counters {
    pub(super) errors: BTreeMap<Rejection, u64>,
    pub(super) waitaof_calls: u64,
    pub(super) clients: u64,
}

/// What one node's counters have shown.
#[derive(Default, Debug)]
pub(super) struct SymptomWatch {
    pub(super) symptoms: ClientSymptoms,
    /// Whether a confirmation is overdue, so that it matters whether a client is waiting for it.
    pub(super) is_confirmation_overdue: bool,
    counters: Option<Counters>,
    /// When each error was last seen to grow, and whether it had recurred then.
    errors: BTreeMap<Rejection, (Instant, bool)>,
    waitaof_at: Option<Instant>,
    searched_at: Option<Instant>,
}

impl SymptomWatch {
    /// Records the counters, and returns whether the symptoms have changed.
    pub(super) fn record(&mut self, counters: &Counters, now: Instant) -> bool {
        self.errors.retain(|_, (at, _)| now - *at < RECURS_WITHIN);
        if let Some(before) = self.counters.replace(counters.clone()) {
            for (error, count) in &counters.errors {
                if *count > before.errors.get(error).copied().unwrap_or(0) {
                    self.errors.insert(*error, (now, self.errors.contains_key(error)));
                }
            }
            if counters.waitaof_calls > before.waitaof_calls {
                self.waitaof_at = Some(now);
            }
        }
        let symptoms = ClientSymptoms {
            rejection: self
                .errors
                .iter()
                .find(|(_, (_, has_recurred))| *has_recurred)
                .map(|(error, _)| *error),
            uses_waitaof: self.waitaof_at.is_some_and(|at| now - at < WAITAOF_MEMORY),
        };
        std::mem::replace(&mut self.symptoms, symptoms) != symptoms
    }

    /// Records that a primary has blocked clients, and returns whether to read `CLIENT LIST` to see what they wait for.
    /// Valkey only counts a call when it ends, and `WAITAOF` without a timeout does not. If there are too many clients
    /// to list, they count as waiting in `WAITAOF` if the node has ever completed one.
    pub(super) fn record_blocked_clients(&mut self, counters: &Counters, now: Instant) -> bool {
        if !self.is_confirmation_overdue {
            return false;
        }
        if counters.clients > MAX_LISTED_CLIENTS {
            if counters.waitaof_calls > 0 {
                self.waitaof_at = Some(now);
            }
            return false;
        }
        let is_older = |at: Option<Instant>, age| at.is_none_or(|at| now - at >= age);
        is_older(self.waitaof_at, WAITAOF_MEMORY / 2) && is_older(self.searched_at, SEARCH_INTERVAL)
    }

    /// Records the reply to `CLIENT LIST`.
    pub(super) fn record_clients(&mut self, list: &str, now: Instant) {
        self.searched_at = Some(now);
        if list.lines().any(|line| is_blocked(line) && client_field(line, "cmd=") == Some("waitaof")) {
            self.waitaof_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recurring_errors_are_a_symptom() {
        let (mut watch, start) = (SymptomWatch::default(), Instant::now());
        let polls = [(0, 900), (5, 900), (10, 950), (15, 950), (40, 951), (45, 952), (60, 952), (65, 952)];
        let is_rejecting = polls.map(|(second, count)| {
            let counters =
                Counters { errors: [(Rejection::OutOfMemory, count)].into(), ..Counters::default() };
            watch.record(&counters, start + Duration::from_secs(second));
            watch.symptoms.rejection.is_some()
        });
        assert_eq!(is_rejecting, [false, false, false, false, false, true, true, false]);
    }

    #[test]
    fn finds_waitaof_without_a_timeout() {
        let (mut watch, now) = (SymptomWatch::default(), Instant::now());
        assert!(!watch.record_blocked_clients(&Counters::default(), now));
        watch.is_confirmation_overdue = true;
        assert!(watch.record_blocked_clients(&Counters::default(), now));
        watch.record_clients("id=1 flags=b cmd=blpop\nid=2 flags=b cmd=wait", now);
        assert!(
            !watch.record_blocked_clients(&Counters::default(), now)
                && !watch.record(&Counters::default(), now)
        );
        watch.record_clients("id=3 flags=b cmd=waitaof", now);
        assert!(watch.record(&Counters::default(), now) && watch.symptoms.uses_waitaof);
    }

    #[test]
    fn crowded_node_is_judged_by_its_counter() {
        for (waitaof_calls, expected) in [(0, false), (7, true)] {
            let mut watch = SymptomWatch { is_confirmation_overdue: true, ..SymptomWatch::default() };
            let counters = Counters { waitaof_calls, clients: MAX_LISTED_CLIENTS + 1, ..Counters::default() };
            assert!(
                !watch.record_blocked_clients(&counters, Instant::now()),
                "the list would stall the node"
            );
            watch.record(&counters, Instant::now());
            assert_eq!(watch.symptoms.uses_waitaof, expected);
        }
    }
}
