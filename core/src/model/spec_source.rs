//! Which spec the operator is following, and whether repairs fall back to the previous Pod template.

use super::ids::Moment;

/// Where a `Desired` comes from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum SpecSource {
    /// The current spec.
    #[default]
    Current,
    /// The current spec, but its Pod template has not produced a serving Pod yet.
    UntriedTemplate,
    /// The spec with the last Pod template that worked, for the duration of a repair.
    PreviousTemplate,
    /// The last working spec. Contains the current spec's validation error.
    LastWorking(String),
    /// The valid part of an invalid spec, used only for failovers. Contains the validation error.
    Partial(String),
}

impl SpecSource {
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
    /// The whole template.
    All,
}

/// Tracks whether repairs use the previous Pod template. The new template is tried first because it may
/// fix the problem, for example by adding memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TemplateFallback {
    /// Whether the API server rejected the last new Pod.
    pub(crate) was_rejected: bool,
    /// The spec generation that this state applies to.
    pub(crate) generation: i64,
    /// When repairs began to use the previous template; `None` if they do not.
    pub(crate) since: Option<Moment>,
}

impl TemplateFallback {
    /// Whether the previous template is needed with this generation of the spec.
    pub fn is_needed(&self, generation: i64) -> bool {
        self.since.is_some() && self.generation == generation
    }
}
