//! Rules that start and stop backup, restore and journal Pods.

pub(crate) mod backup;
pub(crate) mod journal;
pub(crate) mod restore;
pub(crate) mod rewind;
