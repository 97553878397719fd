//! What the operator and the plugin know about the installation of the operator: its names, its
//! port and its permissions. The crate `xtask` generates the manifests from them.

mod clients;
mod namespaces;
pub mod rbac;
pub mod spread;

pub use clients::parse_default_clients;
pub use namespaces::parse_namespaces;

/// Namespace of the operator.
pub const NAMESPACE: &str = "valkey-operator-system";
/// Name of the container in the Pods of the operator.
pub const CONTAINER: &str = "operator";
/// Port of `/metrics`, `/livez` and `/readyz`.
pub const HTTP_PORT: i32 = 8080;
/// Exit code of the operator if the API server refuses the token of its Pod.
pub const TOKEN_REFUSED: u8 = 4;
