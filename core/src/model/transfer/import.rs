//! What the operator and the Pod of an import tell each other while it follows its source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number of examples in a [`Readiness`].
const EXAMPLES: usize = 10;

/// Whether an import goes on following its source.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Follow {
    /// It does, and the cluster stays closed.
    On,
    /// It ends once the checks of the cutover pass. This is also the value of all other transfers.
    #[default]
    Off,
    /// It ends whatever the checks find.
    ForcedOff,
}

impl Follow {
    /// Returns the value of the annotation of the Pod.
    pub fn annotation(self) -> &'static str {
        match self {
            Self::On => "true",
            Self::Off => "false",
            Self::ForcedOff => "force",
        }
    }

    /// Reads that annotation. Only a clear value ends an import.
    pub fn from_annotation(value: &str) -> Self {
        [Self::Off, Self::ForcedOff].into_iter().find(|end| end.annotation() == value).unwrap_or(Self::On)
    }
}

/// The state of an import that follows its source.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ImportReport {
    /// What it has learned about the source.
    pub findings: Findings,
    /// Why the source may not have, or may not send, the newest data.
    pub source_problem: Option<String>,
    /// Why the cutover that was asked for does not happen.
    pub refusal: Option<String>,
    /// Why this Pod has last begun again.
    pub last_restart: Option<String>,
}

/// What an import has learned about its source. It outlasts attempts and Pods.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Findings {
    /// The writes that would fail on a cluster.
    pub readiness: Readiness,
    /// The highest number of replicas that a standalone source has had, by its address. Unless a Sentinel is
    /// asked, only a missing replica shows that another server may be the primary now.
    pub replicas: BTreeMap<String, u16>,
}

/// The writes at the source that would fail on a cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Readiness {
    /// The commands with keys in several slots.
    pub cross_slot_commands: u64,
    /// The transactions and scripts whose commands have keys in several slots.
    pub cross_slot_transactions: u64,
    /// The commands that Valkey lacks, or that have an option that it lacks.
    pub unsupported_commands: u64,
    /// The first of each kind, with quoted keys and without values.
    pub examples: Vec<String>,
}

impl Readiness {
    /// Keeps an example unless there are enough, or one that differs only from its first key on.
    pub fn add_example(&mut self, example: String) {
        let is_alike = |other: &String| other.split('"').next() == example.split('"').next();
        if self.examples.len() < EXAMPLES && !self.examples.iter().any(is_alike) {
            self.examples.push(example);
        }
    }
}
