//! Certificates: publishes one certificate set at a time, by writing it to the Secret that the Pods mount, and
//! waits until every node has loaded it.
//!
//! The next set is published only when every node reports that it uses the current one (see
//! `model::certificates`). Nodes report file names, which are sufficient proof because each name is derived
//! from the file's contents.
//!
//! An unreachable node delays the next set. So does a slot owner that still runs although its Pod is gone: it
//! cannot receive new files, and the replica that takes over from it must still trust it.

use crate::model::{
    ApiStep, BlockReason, Blocked, Plan, Proposal, PublishedCertificates, Reason, Stage, Waiting,
};
use crate::plan::analysis::tls::{nodes_with_old_certificates, podless_slot_owners};
use crate::view::ClusterView;

pub(crate) fn publish_certificates(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let Some(certificates) = &v.snapshot.secrets.certificates else { return plan };
    if let (Some(published), true) = (&certificates.published, certificates.needs_rewrite) {
        plan.steps
            .push(publish_step(published.clone(), "the node certificates Secret is missing or outdated"));
        return plan;
    }
    if let Some(why) = &certificates.uncovered_names {
        plan.blocked.push(certificate_refusal(
            why,
            "; until then, clients are still redirected to the same names or addresses",
        ));
    }
    match (&certificates.wanted, &certificates.published) {
        (Err(why), published) => {
            let is_plain =
                v.all_members().next().is_some() && v.all_members().all(|m| !m.pod.has_certificates);
            let consequence = match (is_plain, published) {
                (true, _) => "; until then, the cluster keeps running without TLS",
                (false, Some(_)) => "; until then, the nodes keep their current certificate",
                (false, None) => "",
            };
            plan.blocked.push(certificate_refusal(why, consequence));
        }
        (Ok(desired), None) => {
            let published = PublishedCertificates { current: desired.clone(), previous: None };
            plan.steps.push(publish_step(published, "nodes need a certificate before they start"));
        }
        (Ok(desired), Some(published)) => {
            if let Some((next, why)) = published.next_state(desired) {
                let outdated_count = nodes_with_old_certificates(v);
                if outdated_count == 0 {
                    plan.steps.push(publish_step(next, why));
                } else {
                    plan.waiting.push(waiting_for_load(v, outdated_count));
                }
            }
        }
    }
    plan
}

fn certificate_refusal(problem: &str, consequence: &str) -> Blocked {
    Blocked::new(BlockReason::CertificateRefused, None, format!("{problem}{consequence}"))
}

fn publish_step(published: PublishedCertificates, note: &str) -> Proposal {
    Proposal::new(ApiStep::PublishCertificates(published), Reason::Settings, note)
}

fn waiting_for_load(v: &ClusterView<'_>, outdated_count: usize) -> Waiting {
    let total = v.all_members().filter(|m| m.pod.has_certificates).count() + podless_slot_owners(v).count();
    let message = format!("{} of {total} nodes have loaded the certificates", total - outdated_count);
    Waiting { shard: None, stage: Stage::LoadingCertificates, message }
}
