//! Which spec the operator is following, and whether repairs fall back to the previous Pod template.

use super::ids::Moment;

/// Where a `Desired` comes from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum SpecSource {
    /// The current spec.
    #[default]
    Current,
    /// The current spec, but its Pod template is not [proven](ProvenTemplate) yet.
    UntriedTemplate,
    /// The spec with an earlier Pod template that worked, for the duration of a repair.
    PreviousTemplate,
    /// The last working spec. Contains the current spec's validation error.
    LastWorking(String),
    /// The valid part of an invalid spec, used only for failovers. Contains the validation error.
    Partial(String),
}

impl SpecSource {
    /// Whether this is not what the spec asks for.
    pub fn is_fallback(&self) -> bool {
        !matches!(self, Self::Current | Self::UntriedTemplate)
    }

    /// Returns why the current spec is invalid, if it is.
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::LastWorking(error) | Self::Partial(error) => Some(error),
            Self::Current | Self::UntriedTemplate | Self::PreviousTemplate => None,
        }
    }
}

/// How much of a Pod template is known to produce a working Pod.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProvenTemplate {
    /// No part of the template.
    Nothing,
    /// Everything but the image, because the only Pods in service with this template are in shards that a canary
    /// keeps on the earlier image.
    AllButImage,
    /// What the revision covers, because every member was created with it or resized to it.
    Revision,
    /// The whole template, because a Pod that was created from it is in service.
    All,
}

/// Tracks which Pod template repairs use. The newest is tried first because it may fix the problem, for example by
/// adding memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TemplateFallback {
    /// Whether the API server rejected the last new Pod.
    pub(crate) was_rejected: bool,
    /// The spec generation that this state applies to.
    pub(crate) generation: i64,
    /// How many changes back the template is; 0 for the spec's own.
    pub(crate) depth: usize,
    /// When repairs began to use that template.
    pub(crate) since: Moment,
}

impl TemplateFallback {
    /// Returns how many changes back the template for this generation of the spec is.
    pub fn depth(&self, generation: i64) -> usize {
        if self.generation == generation { self.depth } else { 0 }
    }
}
