//! Records the writes that a shard's nodes acknowledged, and detects two concurrent primaries.

use std::collections::BTreeMap;
use std::time::Instant;

/// One period in which a node is the primary. Each promotion gives the node a new replication ID, which
/// distinguishes a re-promoted primary from one that never stepped down.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Term {
    pub(super) pod: String,
    pub(super) replication_id: String,
}

/// An acknowledged write. The node executed it between these two times.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub(super) sent: Instant,
    pub(super) acknowledged: Instant,
}

/// The writes recorded by one shard's clients.
#[derive(Clone, Default)]
pub(super) struct History {
    pub(super) terms: BTreeMap<Term, Vec<Write>>,
    /// The values that `WAITAOF` has confirmed, with the time at which each was sent.
    pub(super) confirmed: BTreeMap<String, Instant>,
}

impl History {
    /// Returns when a Pod first acknowledged a write.
    pub(super) fn first_write_on(&self, pod: &str) -> Option<Instant> {
        let terms = self.terms.iter().filter(|(term, _)| term.pod == pod);
        terms.flat_map(|(_, writes)| writes).map(|write| write.acknowledged).min()
    }

    /// Describes each primary that acknowledged a write sent after its successor's first write.
    pub(super) fn split_brain_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        let mut terms: Vec<_> = self.terms.iter().collect();
        terms.sort_by_key(|(_, writes)| writes.iter().map(|write| write.acknowledged).min());
        for (index, (old, old_writes)) in terms.iter().enumerate() {
            for (new, new_writes) in terms.iter().skip(index + 1) {
                let late = count_late_writes(old_writes, new_writes);
                if late > 0 {
                    violations
                        .push(format!("{} acknowledged {late} writes after {} took over", old.pod, new.pod));
                }
            }
        }
        violations
    }
}

/// Takes the writes of an earlier primary (`old`) and a later one (`new`), and counts those in `old` that were sent
/// after the later primary took over. Delayed requests and replies never count, because write A precedes write B
/// only if A was acknowledged before B was sent.
fn count_late_writes(old: &[Write], new: &[Write]) -> usize {
    // The takeover is the earliest acknowledgement in `new`. Only writes that were sent after the first
    // acknowledgement in `old` qualify, because earlier ones do not prove that `new` came second.
    let Some(began) = old.iter().map(|write| write.acknowledged).min() else { return 0 };
    let later = new.iter().filter(|write| write.sent > began);
    let Some(takeover) = later.map(|write| write.acknowledged).min() else { return 0 };
    old.iter().filter(|write| write.sent > takeover).count()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn counts_only_writes_sent_after_takeover() {
        let zero = Instant::now();
        let at = |seconds| zero + Duration::from_secs(seconds);
        let write = |sent, acknowledged| Write { sent: at(sent), acknowledged: at(acknowledged) };
        let (delayed, new) = ([write(0, 1), write(2, 9)], [write(3, 4), write(10, 11)]);
        assert_eq!(count_late_writes(&delayed, &new), 0);
        assert_eq!(count_late_writes(&new, &delayed), 0);
        assert_eq!(count_late_writes(&[write(0, 1), write(5, 6)], &new), 1);
    }
}
