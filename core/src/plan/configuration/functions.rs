//! Function libraries: when a library is loaded, replaced or deleted on some slot owners, propagates the
//! change to the others. Replicas get their libraries from their primary.
//!
//! The rule waits while a user may still be changing a library on all nodes. It never acts where
//! the library was changed in two different ways (see `model::functions`).

use crate::model::functions::NewestLibrary;
use crate::model::{NodeStep, Plan, Proposal, Reason};
use crate::view::ClusterView;

pub(crate) fn copy_function_libraries(v: &ClusterView<'_>) -> Plan {
    let (mut plan, functions) = (Plan::default(), &v.snapshot.valkey.functions);
    // A rewind deletes and reloads the libraries on one primary after another.
    if !functions.settled || v.snapshot.is_loading_rewind() {
        return plan;
    }
    let owners = || v.responding().filter_map(|(m, n)| Some((m, functions.by_node.get(&n.id)?)));
    for (name, newest) in functions.differing_libraries() {
        let desired = match newest {
            NewestLibrary::Is(digest) => Some(digest),
            NewestLibrary::Deleted => None,
            NewestLibrary::Unclear => continue,
        };
        let source = owners().find(|(_, loaded)| desired.is_some() && loaded.libraries.get(name) == desired);
        let from = source.and_then(|(m, _)| m.target());
        // No responsive node has the desired version, which is only known from the recorded last agreed
        // state. So there is no source code to copy.
        if desired.is_some() && from.is_none() {
            continue;
        }
        for (member, loaded) in owners().filter(|(_, loaded)| loaded.libraries.get(name) != desired) {
            if let Some(on) = member.target() {
                let (name, previous, from) =
                    (name.to_owned(), loaded.libraries.get(name).cloned(), from.clone());
                let note = "the function library was changed on other primaries only";
                plan.steps.push(Proposal::new(
                    NodeStep::Library { on, name, was: previous, from },
                    Reason::Settings,
                    note,
                ));
            }
        }
    }
    plan
}
