//! The write checker's lanes (writers that each increment counters under one key) and their command routing.

pub(crate) mod library_writer;
pub(crate) mod plain_writer;
pub(crate) mod relay;
pub(crate) mod router;
