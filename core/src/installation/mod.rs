//! The names, port and permissions of an operator installation, shared by the operator and the plugin.
//! The `xtask` crate generates the manifests from them.

mod clients;
mod namespaces;
pub mod rbac;
pub mod spread;

pub use clients::parse_default_clients;
pub use namespaces::parse_namespaces;

/// Namespace of the operator.
pub const NAMESPACE: &str = "valkey-operator-system";
/// Container name in the operator Pods.
pub const CONTAINER: &str = "operator";
/// Port of `/metrics`, `/livez` and `/readyz`.
pub const HTTP_PORT: i32 = 8080;
/// The operator's exit code when the API server rejects its service account token.
pub const TOKEN_REFUSED_EXIT_CODE: u8 = 4;
