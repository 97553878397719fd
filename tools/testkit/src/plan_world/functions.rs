//! Parses the test case lines for function libraries. `functions agreed name=state …` sets the libraries
//! that all slot owners last had in common, and `functions <shard>-<index> name=state …` those of one node.
//! Add `deleted` if libraries were deleted on that node.

use valkey_cluster_core::model::Snapshot;
use valkey_cluster_core::model::functions::{Libraries, NodeLibraries};

use super::base::node_id;
use super::words::{parse_member, split_pair};

pub(super) fn apply_functions(s: &mut Snapshot, owner: &str, words: &[&str]) -> Result<(), String> {
    let pairs = words.iter().filter(|w| w.contains('=')).map(|w| split_pair(w));
    let libraries: Libraries = pairs.map(|(name, state)| (name.to_owned(), state.to_owned())).collect();
    match owner {
        "agreed" => s.valkey.functions.last_common = libraries,
        member => {
            let (shard, index) = parse_member(member)?;
            let node_libraries = NodeLibraries { libraries, deleted: words.contains(&"deleted") };
            s.valkey.functions.by_node.insert(node_id(shard, index), node_libraries);
            s.valkey.functions.settled = true;
        }
    }
    Ok(())
}
