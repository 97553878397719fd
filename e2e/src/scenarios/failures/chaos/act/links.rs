//! Degrades network links, and accounts for replicas that may lag because of that.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use sandbox::link_faults::Flapping;

use super::{FaultInjector, Remedy, RoundState};
use crate::harness::fault_guard;
use crate::scenarios::failures::chaos::bad_link::BadLink;
use crate::scenarios::failures::chaos::survivable::partition_lacks_majority;

impl FaultInjector<'_> {
    /// Degrades a link for `time`, or returns the reason for not doing so.
    pub(super) async fn degrade_link(
        &self,
        link: BadLink,
        time: Duration,
        state: &mut RoundState,
    ) -> Result<Option<String>> {
        let workers =
            link.workers().into_iter().map(|index| self.worker(index)).collect::<Result<Vec<_>>>()?;
        if link.can_partition() {
            let check = self.cluster.check().await?;
            for worker in &workers {
                if !partition_lacks_majority(&check, &self.members_on(|name| name == worker).await?) {
                    return Ok(Some("a majority of the primaries would be partitioned".to_owned()));
                }
            }
        }
        let sandbox = self.sandbox;
        let remedy = match link {
            BadLink::Slow(index, rate) => fault_guard::slow_link(sandbox, &self.worker(index)?, rate),
            BadLink::Lossy(index, loss) => fault_guard::drop_packets(sandbox, &self.worker(index)?, loss),
            BadLink::Flapping { worker, down, period } => {
                fault_guard::flap_link(sandbox, &self.worker(worker)?, Flapping::new(down, period)?)
            }
            BadLink::Separated(first, second) => {
                fault_guard::separate_workers(sandbox, &self.worker(first)?, &self.worker(second)?)
            }
        };
        state.add_fault(time, Remedy::Machine(remedy?));
        state.badly_linked.extend(workers);
        Ok(None)
    }

    /// Returns the members that do not count as copies: those about to exit, and the replicas behind a bad link if
    /// another replica can acknowledge writes in their place. A sole replica has every write that counts.
    pub(super) async fn unreliable_copies(&self, state: &RoundState) -> Result<BTreeSet<SocketAddr>> {
        let mut copies = state.doomed.clone();
        if !state.badly_linked.is_empty() && self.cluster.size().await?.1 > 1 {
            let badly_linked = self.members_on(|worker| state.badly_linked.contains(worker)).await?;
            let replicas = self.cluster.check().await?.shards().into_iter().flat_map(|shard| shard.replicas);
            copies.extend(replicas.map(|replica| replica.addr).filter(|addr| badly_linked.contains(addr)));
        }
        Ok(copies)
    }

    /// Returns the addresses of the members on the matching workers.
    pub(super) async fn members_on(&self, matches: impl Fn(&String) -> bool) -> Result<BTreeSet<SocketAddr>> {
        let members = self.pods().await?.into_values();
        Ok(members.filter(|member| member.worker.as_ref().is_some_and(&matches)).map(|m| m.addr).collect())
    }
}
