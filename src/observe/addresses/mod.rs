//! Observes the Services, and checks where the addresses and hostnames announced to clients actually
//! route.

pub(super) mod probes;
pub(super) mod services;
