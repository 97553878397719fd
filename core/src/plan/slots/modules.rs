//! Keeps slots from migrating to a shard that is missing a module or a search index.

use crate::model::modules::uses_coordinator;
use crate::model::{Advice, BlockReason, Plan, Stage, Waiting};
use crate::plan::analysis::shards::has_slots;
use crate::view::{ClusterView, Member};

/// Whether the target shard has the source's modules and, if the shard is new, its search indexes. If
/// not, the reason is added to the plan.
pub(super) fn check_target_modules(
    v: &ClusterView<'_>,
    source: &Member<'_>,
    target: &Member<'_>,
    plan: &mut Plan,
) -> bool {
    let (Some(owner), Some(target_node), shard) = (source.node(), target.node(), target.pod.shard) else {
        return false;
    };
    let missing_module = |m: &Member<'_>| {
        let name = m.node()?.modules.first_missing(&owner.modules)?;
        let is_transient = v.snapshot.is_outdated(m.pod) || v.snapshot.is_outdated(source.pod);
        Some((
            format!("{} is missing module {name}, which {} has loaded", m.pod.name, source.pod.name),
            is_transient,
        ))
    };
    let (target_indexes, source_indexes) = (target_node.modules.search_indexes, owner.modules.search_indexes);
    let why = match v.staying(shard).find_map(missing_module) {
        Some((why, true)) => why,
        Some((why, false)) => {
            let problem =
                format!("Shard {shard} cannot receive slots: {why}, although both have the same spec");
            let advice = Advice::new(problem, "set spec.image to an immutable tag").joined_by(". ");
            plan.block(BlockReason::ModuleMissing, Some(shard), advice);
            return false;
        }
        None if target_indexes >= source_indexes || has_slots(v, shard) => return true,
        None if uses_coordinator(&v.snapshot.desired.template.modules) => {
            format!("it has {target_indexes} of {source_indexes} search indexes")
        }
        None => format!(
            "it has {target_indexes} of {source_indexes} search indexes; create them on {}",
            target.pod.name
        ),
    };
    let message = format!("Shard {shard} cannot receive slots yet: {why}");
    let entry = Waiting { shard: Some(shard), stage: Stage::MovingSlots, message };
    if !plan.waiting.contains(&entry) {
        plan.waiting.push(entry);
    }
    false
}
