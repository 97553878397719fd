//! The Kubernetes types whose schemas the CRD embeds. Fields refer to them with
//! `#[schemars(with = "embedded::…")]`.
//!
//! `k8s-openapi` compiles either all of its 500 schemas or none, and they take over a CPU minute in a release
//! build. The operator never generates its CRD, so its image is built without the `crd` feature, and these
//! names are then unused placeholders.

#[cfg(feature = "crd")]
pub(super) use k8s_openapi::{
    api::core::v1::PodSecurityContext,
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
};
#[cfg(not(feature = "crd"))]
pub(super) use serde_json::{Value as Condition, Value as PodSecurityContext, Value as Time};
