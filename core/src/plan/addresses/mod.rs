//! Rules that assign addresses to nodes and keep clients connected to the right nodes.

pub(crate) mod announcements;
pub(crate) mod connections;
pub(crate) mod problems;
pub(crate) mod refusals;
pub(crate) mod routes;
pub(crate) mod services;
