//! Scenarios for how changes affect applications with default client settings.

pub(crate) mod application;
pub(crate) mod changes;
pub(crate) mod default_clients;
pub(crate) mod frameworks;
pub(crate) mod job_queues;
pub(crate) mod libraries;
pub(crate) mod one_shard;
pub(crate) mod participants;
pub(crate) mod platforms;
pub(crate) mod preset_user;
pub(crate) mod spring_bindings;
pub(crate) mod stable_addresses;
pub(crate) mod switched_addresses;
mod topology;
