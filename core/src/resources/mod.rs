//! Builds the Kubernetes objects of a cluster from its desired state. Pure: the same input gives
//! the same bytes.

pub mod diff;
pub mod labels;
pub mod metadata;
pub mod network_policy;
pub mod objects;
pub mod ownership;
pub mod pod;
pub mod quantity;
pub mod revision;
pub mod start_settings;
pub mod system_users;
pub mod tls;
pub mod valkey_conf;
pub mod worker;

pub use diff::drifted;
pub use network_policy::policy;
pub use objects::{budget, config_map, secret, service, services};
pub use pod::ids::PodIds;
pub use pod::plan::PodPlan;
pub use pod::pod;
pub use revision::revision;
pub use system_users::Credentials;
