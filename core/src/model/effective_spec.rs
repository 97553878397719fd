//! The spec that the planner follows.

use std::ops::{Deref, DerefMut};

use super::addresses::external::OpenUserHold;
use super::desired::Desired;
use super::node_timeout;
use crate::model::Advice;

/// A requested spec after `resources::effective_spec` has adjusted it to the running cluster. It
/// dereferences to the adjusted spec.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct EffectiveSpec {
    /// The adjusted spec, from which Pods and other objects are built.
    pub spec: Desired,
    /// Memory size of the largest node in bytes, or 0 if no node has a memory limit or has reported its usage.
    pub node_size: u64,
    /// Why users without a password stay disabled in an exposed cluster.
    pub open_user_hold: Option<OpenUserHold>,
    /// Why the requested memory limit was rejected. `spec` then has the members' current limit.
    pub memory_limit_refusal: Option<Advice>,
}

impl EffectiveSpec {
    /// Wraps a spec without adjusting it, for test fixtures.
    pub fn unadjusted(spec: Desired) -> Self {
        Self { spec, node_size: 0, open_user_hold: None, memory_limit_refusal: None }
    }

    /// Returns the `cluster-node-timeout` in milliseconds. Formation may use a shorter one.
    pub fn node_timeout_ms(&self) -> u32 {
        node_timeout::node_timeout_ms(&self.spec, self.node_size)
    }

    /// See [`node_timeout::large_key_ms`].
    pub fn large_key_ms(&self) -> u32 {
        node_timeout::large_key_ms(&self.spec, self.node_size)
    }
}

impl Deref for EffectiveSpec {
    type Target = Desired;

    fn deref(&self) -> &Desired {
        &self.spec
    }
}

impl DerefMut for EffectiveSpec {
    fn deref_mut(&mut self) -> &mut Desired {
        &mut self.spec
    }
}
