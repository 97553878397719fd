//! Builds a cluster's Kubernetes objects from its desired state. All builders are deterministic and
//! perform no I/O.

pub mod addresses;
pub mod creation_defaults;
pub mod diff;
pub mod disruption_budgets;
pub mod effective_spec;
pub mod generated_secret;
pub mod labels;
pub mod metadata;
pub mod needs;
pub mod network_policy;
pub mod objects;
pub mod ownership;
pub mod pod;
pub mod revision;
pub mod rollout;
pub mod start_settings;
pub mod system_users;
pub(crate) mod template_fields;
pub mod tls;
pub mod valkey_conf;
pub mod worker;
pub mod working_spec;

pub use diff::has_drifted;
pub use network_policy::{build_network_policy, build_transfer_policy};
pub use objects::{
    NamespacedObject, build_client_service, build_config_map, build_password_secret, build_services,
};
pub use pod::build_pod;
pub use pod::ids::PodIds;
pub use pod::plan::PodPlan;
pub use revision::pod_revision;
pub use system_users::Credentials;
