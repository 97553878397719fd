//! Summarises a run for reviewers. Each part lists what the operator did and reported between two
//! settled states. The summary omits times, names and ordering, so that small timing changes do not
//! affect it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use valkey_cluster_operator::model::event::EventNote;
use valkey_cluster_operator::model::step::StepKind;
use valkey_cluster_operator::model::{BlockReason, Outcome, SLOTS, Shard};

use crate::sim::operator::Pass;
use crate::sim::world::World;

/// Significant steps, which affect Pods, roles or data. The summary counts them.
const COUNTED_STEPS: &[StepKind] = &[
    StepKind::CreatePod,
    StepKind::DeletePod,
    StepKind::HandOver,
    StepKind::ForceFailover,
    StepKind::ReassignLostSlots,
    StepKind::MarkStale,
    StepKind::AcceptStale,
    StepKind::Shutdown,
    StepKind::PurgeKeys,
    StepKind::RotatePasswords,
    StepKind::StartTransfer,
];

/// Steps whose count depends on timing. The summary lists them without a count.
const LISTED_STEPS: &[StepKind] = &[
    StepKind::MigrateSlots,
    StepKind::MigrateSlotsByKey,
    StepKind::RollBackSlots,
    StepKind::ClaimImportedSlots,
    StepKind::RestoreSlots,
    StepKind::SwitchTlsMode,
    StepKind::PublishCertificates,
    StepKind::GuardFork,
    StepKind::BorrowMemory,
    StepKind::ReturnMemory,
    StepKind::CancelRetirement,
];

/// Reasons for which a step is blocked only briefly. Whether they occur depends on timing, so the summary
/// omits them.
const TRANSIENT_REASONS: &[BlockReason] =
    &[BlockReason::BackingOff, BlockReason::MigrationFailed, BlockReason::WouldLoseCopy];

impl World {
    /// Records a pass's completed and blocked steps.
    pub(crate) fn summarise_pass(&mut self, pass: &Pass) {
        let part = &mut self.trace.part;
        for result in pass.results.iter().filter(|result| result.outcome == Outcome::Done) {
            *part.steps.entry(result.proposal.step.kind()).or_default() += 1;
        }
        let persistent =
            pass.plan.blocked.iter().filter(|blocked| !TRANSIENT_REASONS.contains(&blocked.code));
        part.refusals.extend(persistent.map(|blocked| format!("{:?}", blocked.code)));
    }

    /// Records a pass's Warning events.
    pub(crate) fn summarise_events(&mut self, events: &[EventNote]) {
        let warnings = events.iter().filter(|event| event.warning && self.trace.on);
        self.trace.part.warnings.extend(warnings.map(|event| event.reason.clone()));
    }

    /// Finishes the current part of the summary. `next` is the next part's title, or `None` at the end
    /// of the run.
    pub(crate) fn finish_summary_part(&mut self, next: Option<&dyn std::fmt::Display>) {
        if !self.trace.on {
            return;
        }
        let part = std::mem::take(&mut self.trace.part);
        let counted =
            COUNTED_STEPS.iter().filter_map(|kind| Some(format!("{} {kind:?}", part.steps.get(kind)?)));
        let listed =
            LISTED_STEPS.iter().filter(|kind| part.steps.contains_key(kind)).map(|kind| format!("{kind:?}"));
        let lines = [
            ("steps", counted.chain(listed).collect()),
            ("refused", Vec::from_iter(part.refusals)),
            ("warnings", Vec::from_iter(part.warnings)),
            ("remedies", part.remedies),
            ("status", self.describe_status()),
            ("shards", self.describe_shards()),
        ];
        let mut out = String::new();
        for (name, items) in lines.iter().filter(|(_, items)| !items.is_empty()) {
            let _ = writeln!(out, "  {name}: {}", items.join(", "));
        }
        let _ = match next {
            Some(title) => writeln!(out, "{title}"),
            None => writeln!(out, "lost: {}", self.describe_losses()),
        };
        self.trace.summary.push_str(&out);
    }

    /// Returns the cluster's state and reason, and the `Unbalanced` condition's reason if there is one.
    fn describe_status(&self) -> Vec<String> {
        let status = self.resource.status.iter();
        let state = status.filter_map(|status| Some(format!("{:?} {}", status.state?, status.reason)));
        state.chain(self.unbalanced_reason().map(|reason| format!("Unbalanced {reason}"))).collect()
    }

    /// Returns each shard's share of the slots and its Pod count, such as `33% x2`.
    fn describe_shards(&self) -> Vec<String> {
        let mut shards: BTreeMap<Shard, (usize, u32)> = BTreeMap::new();
        for (name, object) in &self.kube.pods {
            let (pods, slots) = shards.entry(object.pod.shard).or_default();
            *pods += 1;
            *slots = self.process(name).map_or(0, |node| u32::from(node.slots.len())).max(*slots);
        }
        let percent = |slots: u32| (slots * 100 + u32::from(SLOTS) / 2) / u32::from(SLOTS);
        shards.into_values().map(|(pods, slots)| format!("{}% x{pods}", percent(slots))).collect()
    }

    /// Describes how much data was lost, and why. The simulated data is one counter per slot.
    fn describe_losses(&self) -> String {
        let losses = [
            (&self.clients.slots_with_losses, "by faults"),
            (&self.clients.purged_slots, "as the spec asks"),
        ];
        let losses = losses.iter().filter(|(slots, _)| !slots.is_empty());
        let descriptions: Vec<String> =
            losses.map(|(slots, why)| format!("{} counters {why}", slots.len())).collect();
        if descriptions.is_empty() { "nothing".to_owned() } else { descriptions.join(", ") }
    }
}
