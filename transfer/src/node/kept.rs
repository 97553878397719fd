//! A lazily opened, reusable connection for idempotent queries.

use std::time::Duration;

use super::{Access, Connection};
use crate::error::{Error, Result};

/// A server's connection settings, and the cached connection if it is still usable.
pub(crate) struct ReusableConnection<'a> {
    address: &'a str,
    access: &'a Access,
    /// Read timeout.
    timeout: Duration,
    cached: Option<Connection>,
}

impl<'a> ReusableConnection<'a> {
    pub(crate) fn new(address: &'a str, access: &'a Access, timeout: Duration) -> Self {
        Self { address, access, timeout, cached: None }
    }

    /// Runs a query on the cached connection. Retries on a new connection if that fails, because the
    /// server may have closed an idle connection.
    ///
    /// # Errors
    /// Fails if the query fails on a new connection.
    pub(crate) fn query<T>(&mut self, query: impl Fn(&mut Connection) -> Result<T>) -> Result<T> {
        if let Some(Ok(result)) = self.cached.as_mut().map(&query) {
            return Ok(result);
        }
        self.cached = None;
        let mut connection = Connection::open_with_timeout(self.address, self.access, self.timeout)?;
        let result = query(&mut connection);
        // Keep the connection only after a success or an error reply. After a timeout, for
        // example, a late reply could be mistaken for the next query's reply.
        if result.as_ref().err().is_none_or(Error::is_refusal) {
            self.cached = Some(connection);
        }
        result
    }
}
