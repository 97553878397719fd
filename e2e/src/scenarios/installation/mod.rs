//! Installation scenarios: Helm, permissions, the image, and compatibility with other tools.

pub(crate) mod gitops;
pub(crate) mod helm;
pub(crate) mod helm_chart;
pub(crate) mod namespaced_install;
pub(crate) mod neighbours;
pub(crate) mod permissions;
pub(crate) mod reproducible_image;
pub(crate) mod secure_start;
pub(crate) mod shared_cluster;
pub(crate) mod store_preset;
