//! Messages between the operator and an import Pod that is following its source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The maximum number of examples in a [`Readiness`].
const MAX_EXAMPLES: usize = 10;

/// Whether an import keeps following its source.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Follow {
    /// Keep replicating from the source. The cluster stays closed to clients.
    On,
    /// Stop once the cutover checks pass. Transfers other than imports also use this value.
    #[default]
    Off,
    /// Stop even if the cutover checks fail.
    ForcedOff,
}

impl Follow {
    /// Returns the value for the Pod annotation.
    pub fn annotation(self) -> &'static str {
        match self {
            Self::On => "true",
            Self::Off => "false",
            Self::ForcedOff => "force",
        }
    }

    /// Parses the Pod annotation. Unrecognized values mean `On`, so they never end an import.
    pub fn from_annotation(value: &str) -> Self {
        [Self::Off, Self::ForcedOff].into_iter().find(|mode| mode.annotation() == value).unwrap_or(Self::On)
    }
}

/// The state of an import that follows its source.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ImportReport {
    /// What the import has learned about the source.
    pub findings: Findings,
    /// Why the source's data may be stale, or its newest writes may not be arriving.
    pub source_problem: Option<String>,
    /// Why the requested cutover is blocked.
    pub refusal: Option<String>,
    /// Why this Pod last restarted the import.
    pub last_restart: Option<String>,
}

/// What an import has learned about its source. This is kept across retries and Pod replacements.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Findings {
    /// The writes that would fail on a cluster.
    pub readiness: Readiness,
    /// The highest replica count seen on each standalone source, by address. Without a Sentinel, a
    /// missing replica is the only sign that the source may have failed over.
    pub replicas: BTreeMap<String, u16>,
}

/// How ready the application is for a cluster: counts of its writes at the source that would fail on one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Readiness {
    /// The commands with keys in several slots.
    pub cross_slot_commands: u64,
    /// The transactions and scripts whose commands have keys in several slots.
    pub cross_slot_transactions: u64,
    /// The commands that Valkey does not support, or that use an unsupported option.
    pub unsupported_commands: u64,
    /// Examples of such writes, with keys quoted and values omitted. See `add_example` for which are kept.
    pub examples: Vec<String>,
}

impl Readiness {
    /// Adds an example, unless the list is full or an existing example is identical up to the first
    /// key.
    pub fn add_example(&mut self, example: String) {
        let is_alike = |other: &String| other.split('"').next() == example.split('"').next();
        if self.examples.len() < MAX_EXAMPLES && !self.examples.iter().any(is_alike) {
            self.examples.push(example);
        }
    }
}
