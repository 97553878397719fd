//! Tracks the function libraries on the slot owners, and picks the version to keep where they differ.
//!
//! Clients load or delete a library on one primary after another. The last state that all slot
//! owners had in common is kept in the status, so that it survives a restart of the operator. If a
//! library has two states, the one that differs from this common state is the newer one.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};

use super::ids::NodeId;

/// The first 16 hex digits of the SHA-256 hash of a library's source code.
pub type LibraryDigest = String;

/// Source code digests by library name.
pub type Libraries = BTreeMap<String, LibraryDigest>;

/// Number of bytes of the SHA-256 that are kept.
const DIGEST_BYTES: usize = 8;

/// Returns the digest that identifies the source text of a library.
pub fn library_digest(code: &[u8]) -> LibraryDigest {
    let digit = |nibble: u8| char::from_digit(u32::from(nibble), 16).unwrap_or_default();
    Sha256::digest(code).iter().take(DIGEST_BYTES).flat_map(|b| [digit(b >> 4), digit(b & 0xf)]).collect()
}

/// The libraries of one slot owner.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeLibraries {
    /// The libraries that are loaded.
    pub libraries: Libraries,
    /// Whether a library deletion was observed on this node. If not, a missing library does not count as deleted,
    /// because a new node may have received its slots without the libraries.
    pub deleted: bool,
}

/// The function libraries of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Functions {
    /// The last state that all slot owners had in common.
    pub last_common: Libraries,
    /// Each slot owner's current libraries. Empty if the nodes were not queried in this pass, in which
    /// case no conclusions are drawn.
    pub by_node: BTreeMap<NodeId, NodeLibraries>,
    /// Whether the libraries have been stable for so long that no client can still be updating the
    /// primaries.
    pub settled: bool,
}

/// The desired state of a library on which the slot owners disagree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NewestLibrary<'a> {
    /// The library with this digest.
    Is(&'a LibraryDigest),
    /// The library was deleted.
    Deleted,
    /// The library has conflicting changes. The user must decide which version is correct.
    Unclear,
}

impl Functions {
    /// Returns the libraries whose state differs between slot owners, with the state that each
    /// should have.
    pub fn differing_libraries(&self) -> impl Iterator<Item = (&str, NewestLibrary<'_>)> {
        self.names().into_iter().filter(|name| !self.is_common(name)).map(|n| (n, self.newest(n)))
    }

    /// Returns the common state after this observation. For a library that differs, the earlier
    /// common state is kept.
    pub fn common_state(&self) -> Libraries {
        if self.by_node.is_empty() {
            return self.last_common.clone();
        }
        let common_digest = |name: &str| {
            let common = self.by_node.values().next().filter(|_| self.is_common(name));
            common.map_or(&self.last_common, |node| &node.libraries).get(name).cloned()
        };
        self.names().into_iter().filter_map(|name| Some((name.to_owned(), common_digest(name)?))).collect()
    }

    fn names(&self) -> BTreeSet<&str> {
        let per_node = self.by_node.values().map(|per_node| &per_node.libraries);
        per_node.chain([&self.last_common]).flat_map(|l| l.keys().map(String::as_str)).collect()
    }

    /// Whether all slot owners have the same version of the library, or none has it.
    fn is_common(&self, name: &str) -> bool {
        let mut states = self.by_node.values().map(|node| node.libraries.get(name));
        let first = states.next();
        states.all(|state| Some(state) == first)
    }

    /// Returns the one change that nodes made to the library since `last_common`, or the version in `last_common`
    /// if no node changed it. Conflicting changes give `Unclear`.
    fn newest(&self, name: &str) -> NewestLibrary<'_> {
        let before = self.last_common.get(name);
        let states = self.by_node.values().map(|node| (node.libraries.get(name), node.deleted));
        let changed: BTreeSet<Option<&LibraryDigest>> = states
            .filter(|(state, deleted)| *state != before && (state.is_some() || *deleted))
            .map(|(state, _)| state)
            .collect();
        let mut changed = changed.into_iter();
        match (changed.next(), changed.next(), before) {
            (Some(Some(digest)), None, _) | (None, None, Some(digest)) => NewestLibrary::Is(digest),
            (Some(None), None, _) => NewestLibrary::Deleted,
            _ => NewestLibrary::Unclear,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the common state and each slot owner's libraries from `name=digest` pairs. A `-` marks a node on
    /// which a deletion was observed.
    fn functions(last_common: &str, nodes: &[&str]) -> Functions {
        let parse = |text: &str| -> Libraries {
            let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
            pairs.map(|(name, state)| (name.to_owned(), state.to_owned())).collect()
        };
        let node = |text: &str| NodeLibraries { libraries: parse(text), deleted: text.contains('-') };
        let nodes =
            nodes.iter().enumerate().map(|(i, text)| (NodeId::new(i.to_string()), node(text))).collect();
        Functions { last_common: parse(last_common), by_node: nodes, settled: true }
    }

    fn summary(f: &Functions) -> String {
        let describe = |(name, newest)| match newest {
            NewestLibrary::Is(state) => format!("{name}={state}"),
            NewestLibrary::Deleted => format!("{name}="),
            NewestLibrary::Unclear => format!("{name}?"),
        };
        f.differing_libraries().map(describe).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn changed_library_counts_as_newest() {
        for (last_common, nodes, newest) in [
            ("", ["", "", ""], ""),
            ("a=1", ["a=1", "a=1", "a=1"], ""),
            ("", ["a=1", "", ""], "a=1"),
            ("a=1", ["a=1", "a=2", "a=1"], "a=2"),
            ("a=1", ["a=2", "a=2", "a=1"], "a=2"),
            ("a=1", ["a=1", "-", "-"], "a="),
            ("a=1", ["a=1", "a=1", "-"], "a="),
            ("a=1", ["a=1", "a=1", ""], "a=1"),
            ("a=1", ["a=2", "", "a=1"], "a=2"),
            ("", ["a=1 -", "-", "-"], "a=1"),
            ("a=1", ["a=2", "a=3", "a=1"], "a?"),
            ("a=1", ["a=2", "-", "a=1"], "a?"),
            ("", ["a=1", "a=2", ""], "a?"),
            ("a=1 b=1", ["a=2 b=1", "a=1 -", "a=1 b=1"], "a=2 b="),
        ] {
            assert_eq!(summary(&functions(last_common, &nodes)), newest, "{last_common:?} {nodes:?}");
        }
    }

    #[test]
    fn keeps_common_state_until_nodes_converge() {
        let common_state_after = |last_common, nodes: &[&str]| {
            let pairs =
                functions(last_common, nodes).common_state().into_iter().map(|(n, d)| format!("{n}={d}"));
            pairs.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(common_state_after("a=1", &["a=2 b=1", "a=1 b=1"]), "a=1 b=1");
        assert_eq!(common_state_after("a=1", &["a=2", "a=2"]), "a=2");
        assert_eq!(common_state_after("a=1", &["", ""]), "");
        assert_eq!(common_state_after("a=1", &["a=1", ""]), "a=1");
        assert_eq!(common_state_after("a=1", &[]), "a=1", "the state should be kept if no node was queried");
    }

    #[test]
    fn digest_is_truncated_sha256() {
        assert_eq!(library_digest(b"abc"), "ba7816bf8f01cfea");
    }
}
