//! Parses the test case lines for memory loans. The parent module documents their syntax.

use valkey_cluster_core::model::memory_loan::{Loan, LoanLimit, LoanState, MemorySize};
use valkey_cluster_core::model::rollout::{ResizeCondition, Resources};
use valkey_cluster_core::model::valkey_config::{POSTPONE_SYNCS, SYNC_DELAY};
use valkey_cluster_core::model::{Moment, Snapshot};

use super::base::{NOW, pod_name};
use super::nodes::apply_node;
use super::words::{ParseResult, parse, parse_member, split_pair};

/// The memory of every Pod without a loan, in MiB.
const OWN_MIB: u64 = 1024;
/// The size of every recorded loan, in MiB.
const LOAN_MIB: u64 = 700;

fn size(mib: u64) -> MemorySize {
    MemorySize { limit: mib << 20, request: mib << 20 }
}

fn resources(mib: u64) -> Resources {
    Resources::default().with_memory(size(mib))
}

/// Makes every member a full 1Gi node that may borrow this percentage of its limit.
pub(super) fn allow_borrowing(s: &mut Snapshot, percent: &str) -> ParseResult {
    s.desired.max_borrowed_memory = Some(LoanLimit::Percent(parse(percent)?));
    for pod in s.kubernetes.pods.values_mut() {
        pod.memory_limit = Some(OWN_MIB << 20);
        (pod.resources.requested, pod.resources.applied) = (resources(OWN_MIB), Some(resources(OWN_MIB)));
    }
    s.desired.config.insert("maxmemory".to_owned(), "640mb".to_owned());
    let postponed = format!("config.{SYNC_DELAY}={POSTPONE_SYNCS}");
    for uid in s.valkey.nodes.keys().cloned().collect::<Vec<_>>() {
        for word in [postponed.as_str(), "maxmemory=640/640", "resident=690/640"] {
            apply_node(s, &uid, word)?;
        }
    }
    Ok(())
}

/// Records a loan on a member's Pod. By default, it is open, applied and 10 s old.
pub(super) fn apply_loan(s: &mut Snapshot, member: &str, words: &[&str]) -> ParseResult {
    let (shard, index) = parse_member(member)?;
    let pod = &mut s.kubernetes.pods.get_mut(&pod_name(shard, index)).ok_or("no such Pod")?.resources;
    let since = Moment(NOW - 10_000);
    let loan =
        pod.loan.insert(Loan { own: size(OWN_MIB), bytes: LOAN_MIB << 20, state: LoanState::Open, since });
    (pod.requested, pod.applied) = (resources(OWN_MIB + LOAN_MIB), Some(resources(OWN_MIB + LOAN_MIB)));
    for word in words {
        match split_pair(word) {
            ("closed", "") => loan.state = LoanState::Closed,
            ("withdrawn", "") => loan.state = LoanState::Withdrawn,
            ("age", ms) => loan.since = Moment(NOW - parse::<i64>(ms)?),
            ("requested", mib) => pod.requested = resources(parse(mib)?),
            ("limit", mib) => {
                let request = pod.requested.memory().ok_or("no memory limit")?.request;
                pod.requested = pod.requested.with_memory(MemorySize { request, ..size(parse(mib)?) });
            }
            ("applied", mib) => pod.applied = Some(resources(parse(mib)?)),
            ("infeasible", "") => {
                pod.condition = Some(ResizeCondition { is_infeasible: true, message: String::new() });
            }
            _ => return Err(format!("unknown word {word:?}")),
        }
    }
    Ok(())
}
