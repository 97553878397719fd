//! Changes which nodes know each other, with `CLUSTER MEET` and `CLUSTER FORGET`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use futures::FutureExt;

use super::failover_guard::check_forget_lost_primary;
use super::guard::Checked;
use super::outcome::{NodeResult, StepError, refusal_error, stale_error};
use super::{PARALLEL, ValkeyExecutor, guard};
use crate::model::{NodeId, Target};
use crate::util::parallel;
use crate::valkey::commands;
use crate::valkey::connection::Connection;

impl ValkeyExecutor {
    /// Introduces `on` to each peer that it can meet without merging two clusters, and leaves the rest to a
    /// later pass. A rejected or unreachable peer only fails the step if no other peer was introduced.
    pub(super) async fn meet(&self, on: &Target, peers: &[Target]) -> NodeResult {
        let (node, own_facts) = self.facts(on).await?;
        let replies = self.query_nodes(peers).await;
        // Only trust addresses whose node identity was just verified.
        let verified_ips = replies.iter().filter(|(_, reply)| reply.is_ok()).map(|(peer, _)| peer.ip);
        let member_ips: BTreeSet<IpAddr> = verified_ips.chain([on.ip]).collect();
        let mut addresses = Vec::new();
        let mut errors = Vec::new();
        for (peer, reply) in replies {
            match reply {
                Ok((_, facts)) => match guard::check_meet(&own_facts, &facts, &member_ips) {
                    Ok(Checked::Proceed(())) => addresses.push(peer.ip.to_string()),
                    Ok(Checked::AlreadyDone) => {}
                    Err(why) => errors.push(stale_error(on, &why)),
                },
                Err(error) => errors.push(error),
            }
        }
        let (port, bus) = (self.ports.client.to_string(), self.ports.bus.to_string());
        let pipeline: Vec<Vec<&str>> =
            addresses.iter().map(|ip| vec!["CLUSTER", "MEET", ip, &port, &bus]).collect();
        for result in node.call_many(&pipeline).await {
            result.and_then(|reply| reply.ok()).map_err(|e| refusal_error(on, &e))?;
        }
        if addresses.is_empty()
            && let Some(first_error) = errors.into_iter().next()
        {
            return Err(first_error);
        }
        Ok(())
    }

    /// Makes the nodes `on` forget a node ID. Changes nothing if the guard rejects this for any of them, or if
    /// the node to forget still responds. A node that cannot be queried fails the step, but the others still
    /// forget the ID.
    pub(super) async fn forget(&self, id: &NodeId, on: &[Target]) -> NodeResult {
        let replies = self.query_nodes(on).await;
        let all_empty =
            replies.iter().all(|(_, reply)| reply.as_ref().is_ok_and(|(_, facts)| facts.keys == 0));
        let mut nodes = Vec::new();
        let mut listed_addresses = BTreeSet::new();
        let mut errors = Vec::new();
        for (target, reply) in replies {
            match reply {
                Ok((node, facts)) => {
                    let checked = guard::check_forget(&facts, id, all_empty)
                        .map_err(|why| stale_error(target, &why))?;
                    if checked != Checked::AlreadyDone {
                        let listed = facts.others.iter().find(|line| line.id == *id);
                        listed_addresses.extend(listed.and_then(|line| line.ip));
                        nodes.push((target, node));
                    }
                }
                Err(StepError::Stale(why) | StepError::Failed(why)) => errors.push(why),
            }
        }
        for ip in listed_addresses {
            self.ensure_node_gone(id, ip).await?;
        }
        errors.extend(forget_on_all_nodes(nodes, id).await);
        if errors.is_empty() { Ok(()) } else { Err(StepError::Failed(errors.join("; "))) }
    }

    /// Makes these nodes forget a primary whose data is lost, even if they still list slots for it.
    pub(super) async fn forget_lost_primary(
        &self,
        id: &NodeId,
        last_ip: Option<IpAddr>,
        on: &[Target],
    ) -> NodeResult {
        let mut nodes = Vec::new();
        let mut errors = Vec::new();
        for (target, reply) in self.query_nodes(on).await {
            match reply {
                Ok((node, facts)) => {
                    let checked =
                        check_forget_lost_primary(&facts, id).map_err(|why| stale_error(target, &why))?;
                    if checked != Checked::AlreadyDone {
                        nodes.push((target, node));
                    }
                }
                Err(StepError::Stale(why) | StepError::Failed(why)) => errors.push(why),
            }
        }
        if let Some(ip) = last_ip {
            self.ensure_node_gone(id, ip).await?;
        }
        errors.extend(forget_on_all_nodes(nodes, id).await);
        if errors.is_empty() { Ok(()) } else { Err(StepError::Failed(errors.join("; "))) }
    }
}

/// Forgets a node ID on several nodes in parallel, and returns the errors.
async fn forget_on_all_nodes(nodes: Vec<(&Target, Arc<dyn Connection>)>, id: &NodeId) -> Vec<String> {
    let mut requests = Vec::with_capacity(nodes.len());
    for (target, node) in nodes {
        requests.push(forget_on_node(target, node, id).boxed());
    }
    parallel::join_limited(requests, PARALLEL).await.into_iter().filter_map(Result::err).collect()
}

/// Makes one node forget an ID. Succeeds if the ID is already unknown.
async fn forget_on_node(target: &Target, node: Arc<dyn Connection>, id: &NodeId) -> Result<(), String> {
    match commands::cluster_forget(node.as_ref(), id).await {
        Err(e) if e.is_unknown_node() => Ok(()),
        other => other.map_err(|e| format!("{}: {e}", target.pod)),
    }
}
