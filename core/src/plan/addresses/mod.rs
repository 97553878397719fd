//! Rules that give the nodes their addresses, and keep clients connected to the right ones.

pub(crate) mod announcements;
pub(crate) mod connections;
pub(crate) mod problems;
pub(crate) mod refusals;
pub(crate) mod routes;
pub(crate) mod services;
