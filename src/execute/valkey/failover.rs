//! Executes the steps after a primary has died: forces a failover, and reassigns orphaned slots.
//!
//! The checks are in `failover_guard`, and use state that is read immediately before the failover. A
//! failed check is retried here rather than in the next reconcile pass, because clients are waiting.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::failover_effects::{FailoverEffects, ForcedFailover};
use super::guard::{self, Checked};
use super::outcome::{NodeResult, StepError, refusal_error, stale_error, unreachable_error};
use super::{PARALLEL, ValkeyExecutor};
use crate::execute::valkey::failover_guard::{
    AddressOwner, FailoverFacts, FailoverRequest, Witness, check_forced_failover, check_reassign_lost_slots,
};
use crate::model::backoff::doubled_delay;
use crate::model::step::{DeathEvidence, FailoverBasis};
use crate::model::{Slots, Target};
use crate::util::parallel;
use crate::valkey::commands::{self, Failover};
use crate::valkey::connection::{CommandTimeouts, ConnectOptions};
use crate::valkey::protocol::Replication;
use crate::valkey::protocol::error::ValkeyError;

/// Maximum number of attempts to confirm a forced failover before deferring to the next pass.
const MAX_ATTEMPTS: u32 = 8;

/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Number of consecutive successful checks required for a takeover without an election, if the evidence is that
/// the primary refuses connections. Repeating the check tells a dead process from an unreachable address. A
/// peer shows its bus link as connected while it is still trying to connect, so a link to an unreachable
/// address intermittently looks connected. A link that is refused never does.
const CONFIRMATIONS: u32 = 3;

/// Timeout for querying a node on the first attempt, and for probing the dead primary's address.
const INITIAL_TIMEOUT: Duration = Duration::from_millis(300);

/// Connect timeout for a host that has stopped sending TCP acknowledgements. It adds directly to the
/// clients' downtime.
const LOST_HOST_TIMEOUT: Duration = Duration::from_millis(50);

/// Query timeout from the third attempt on.
const MAX_TIMEOUT: Duration = Duration::from_millis(1200);

/// Returns the timeout for querying a node. It grows with each attempt, because a query takes four round trips,
/// which can be slow on a busy worker, and an attempt that times out is wasted.
fn reply_timeout(attempt: u32) -> Duration {
    doubled_delay(INITIAL_TIMEOUT, attempt, MAX_TIMEOUT)
}

/// Promotes the candidate once its own state and that of the witnesses confirm that its primary may be replaced.
/// Succeeds without a change if it has already taken over.
pub async fn force_failover<E: FailoverEffects>(effects: &mut E, failover: ForcedFailover<'_>) -> NodeResult {
    let ForcedFailover { candidate, request, .. } = failover;
    let kind = if request.by.needs_votes() { Failover::Force } else { Failover::Takeover };
    let required_confirmations = match request.by {
        FailoverBasis::WithoutVotes(DeathEvidence::Refused)
        | FailoverBasis::WithoutData(DeathEvidence::Refused) => CONFIRMATIONS,
        _ => 1,
    };
    let mut confirmations = 0;
    let mut last_rejection = String::new();
    for attempt in 0..MAX_ATTEMPTS {
        if attempt > 0 {
            effects.sleep(RETRY_DELAY).await;
        }
        let evidence = effects.evidence(failover, reply_timeout(attempt)).await?;
        match check_forced_failover(&evidence, request) {
            Ok(Checked::AlreadyDone) => return Ok(()),
            Ok(Checked::Proceed(())) => confirmations += 1,
            Err(why) => {
                confirmations = 0;
                last_rejection = why;
            }
        }
        if confirmations >= required_confirmations {
            let node = effects.connect(candidate.ip).await.map_err(|e| refusal_error(candidate, &e))?;
            effects.cluster_failover(&node, kind).await.map_err(|e| refusal_error(candidate, &e))?;
            // This replica never synced, so it lacks the function libraries. It accepts `FUNCTION LOAD`
            // now that it is a primary.
            if matches!(request.by, FailoverBasis::WithoutData(_)) {
                effects.load_functions(candidate, &node, &evidence.candidate).await;
            }
            return Ok(());
        }
    }
    Err(stale_error(candidate, &last_rejection))
}

impl ValkeyExecutor {
    /// Runs [`force_failover`] on the real nodes.
    pub(super) async fn force_failover(
        &self,
        candidate: &Target,
        witnesses: &[Target],
        primary_ip: Option<IpAddr>,
        request: FailoverRequest<'_>,
    ) -> NodeResult {
        force_failover(&mut &*self, ForcedFailover { candidate, witnesses, primary_ip, request }).await
    }

    /// Concurrently reads all the state that a forced failover depends on.
    pub(super) async fn read_evidence(
        &self,
        failover: ForcedFailover<'_>,
        reply_timeout: Duration,
    ) -> Result<FailoverFacts, StepError> {
        let ForcedFailover { candidate, witnesses, primary_ip, request } = failover;
        let mut reads: Vec<BoxFuture<'_, Option<Witness>>> = Vec::with_capacity(witnesses.len());
        for target in witnesses {
            reads.push(async { timeout(reply_timeout, self.read_witness(target)).await.ok()?.ok() }.boxed());
        }
        let (candidate, others, address_owner) = tokio::join!(
            self.read_witness(candidate),
            parallel::join_limited(reads, PARALLEL),
            self.probe_address(primary_ip, request)
        );
        let (candidate, link) = candidate?;
        let others = others.into_iter().flatten().collect();
        Ok(FailoverFacts { candidate, link, queried: witnesses.len(), others, address_owner })
    }

    /// Reads a node's view of the cluster and, for a replica, the state of its replication link.
    async fn read_witness(&self, target: &Target) -> Result<Witness, StepError> {
        let node = self.node(target.ip).await.map_err(|e| unreachable_error(target, &e))?;
        // Query concurrently, because every round trip adds to the downtime.
        let (facts, info) =
            tokio::join!(self.read_facts(node.as_ref()), commands::info(node.as_ref(), &["replication"]));
        let facts = facts.map_err(|e| unreachable_error(target, &e))?;
        guard::check_identity(&facts, target).map_err(StepError::Stale)?;
        let replication = info.and_then(|i| i.replication()).map_err(|e| refusal_error(target, &e))?;
        let link = match replication {
            Replication::Replica { link, .. } => Some(link),
            Replication::Primary { .. } => None,
        };
        Ok((facts, link))
    }

    /// Identifies the process that listens at the dead primary's address. Uses a new connection, because an
    /// existing one does not show whether the address still accepts connections. Returns `Free` if the address
    /// is unknown.
    async fn probe_address(&self, primary_ip: Option<IpAddr>, request: FailoverRequest<'_>) -> AddressOwner {
        let Some(ip) = primary_ip else { return AddressOwner::Free };
        let addr = SocketAddr::new(ip, self.ports.client);
        if matches!(request.by, FailoverBasis::HostUnreachable | FailoverBasis::WithoutMajority(_)) {
            // Only test the TCP handshake: the kernel completes it even if the process is too busy to
            // reply.
            let is_accepted = matches!(timeout(LOST_HOST_TIMEOUT, TcpStream::connect(addr)).await, Ok(Ok(_)));
            return if is_accepted { AddressOwner::Unclear } else { AddressOwner::Free };
        }
        let limits =
            CommandTimeouts { connect: INITIAL_TIMEOUT, reply: INITIAL_TIMEOUT, ..self.access.limits };
        let access = ConnectOptions { limits, ..self.access.clone() };
        let id_reply = match self.connector.connect(addr, &access).await {
            Ok(node) => commands::my_id(node.as_ref()).await,
            Err(error) => Err(error),
        };
        match id_reply {
            Ok(id) if id == *request.dead => AddressOwner::SamePrimary,
            Ok(_) | Err(ValkeyError::Auth(_)) => AddressOwner::OtherProcess,
            Err(ValkeyError::Refused | ValkeyError::Unreachable | ValkeyError::Timeout) => AddressOwner::Free,
            Err(_) => AddressOwner::Unclear,
        }
    }

    /// Assigns the slots, then raises the epoch above all others, so that older claims to the slots
    /// lose.
    pub(crate) async fn reassign_lost_slots(&self, recipient: &Target, slots: &Slots) -> NodeResult {
        let (node, facts) = self.facts(recipient).await?;
        let missing = check_reassign_lost_slots(&facts, slots).map_err(|why| stale_error(recipient, &why))?;
        if facts.own.slots.is_empty() {
            self.load_all_functions(recipient, node.as_ref(), &facts).await;
        }
        if !missing.is_empty() {
            commands::add_slots(node.as_ref(), &missing).await.map_err(|e| refusal_error(recipient, &e))?;
        }
        commands::bump_epoch(node.as_ref()).await.map_err(|e| refusal_error(recipient, &e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_attempts_wait_longer_for_replies() {
        assert_eq!([0, 1, 2, 7].map(reply_timeout), [300, 600, 1200, 1200].map(Duration::from_millis));
    }
}
