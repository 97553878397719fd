//! Simulated machines, each a set of Linux namespaces with an init process.

pub mod background;
pub(crate) mod cgroup;
pub mod init;
pub(crate) mod link;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod procfs;
pub mod suite;
pub(crate) mod sysctl;
