//! Checks that released names still exist, and that the manual explains conditions and events.

use std::collections::BTreeSet;

use xtask::files::read_text;
use xtask::interface::{current_names, recorded_names};
use xtask::root;

#[test]
fn released_names_still_exist() {
    let current = current_names().unwrap();
    for (section, names) in recorded_names().unwrap() {
        let removed: Vec<&String> = names.difference(&current[&section]).collect();
        assert!(removed.is_empty(), "released names were removed from [{section}]: {removed:?}");
    }
}

#[test]
fn conditions_and_events_are_documented() {
    let pages = ["reference/conditions-and-events.md", "reference/reasons.md", "operate/balance.md"];
    let text = pages.map(|page| read_text(&root().join("docs").join(page)).unwrap()).concat();
    let words: BTreeSet<&str> = text.split(|c: char| !c.is_alphanumeric()).collect();
    let current = current_names().unwrap();
    let sections = ["conditions", "condition reasons", "event reasons", "status reasons"];
    let names = sections.into_iter().flat_map(|section| &current[section]);
    let missing: Vec<&String> = names.filter(|name| !words.contains(name.as_str())).collect();
    assert!(missing.is_empty(), "the manual does not explain {missing:?}");
}
