//! Observes the Services, and where the addresses and hostnames that clients are given really lead.

pub(super) mod probes;
pub(super) mod services;
