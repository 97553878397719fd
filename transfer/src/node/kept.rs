//! A connection for questions that may be asked twice. It is opened when it is needed.

use std::time::Duration;

use super::{Access, Connection};
use crate::error::{Error, Result};

/// The way to one server, and the connection of the last question if it was answered.
pub(crate) struct KeptConnection<'a> {
    address: &'a str,
    access: &'a Access,
    /// Time limit for each read.
    limit: Duration,
    open: Option<Connection>,
}

impl<'a> KeptConnection<'a> {
    pub(crate) fn new(address: &'a str, access: &'a Access, limit: Duration) -> Self {
        Self { address, access, limit, open: None }
    }

    /// Asks on the open connection, and after a failure on a new one: a server may close an idle connection.
    ///
    /// # Errors
    /// If the question fails on a new connection.
    pub(crate) fn ask<T>(&mut self, question: impl Fn(&mut Connection) -> Result<T>) -> Result<T> {
        if let Some(Ok(answer)) = self.open.as_mut().map(&question) {
            return Ok(answer);
        }
        self.open = None;
        let mut connection = Connection::open_with_limit(self.address, self.access, self.limit)?;
        let answer = question(&mut connection);
        // After any other error, a late reply could be taken for that of the next question.
        if matches!(answer, Ok(_) | Err(Error::Refused(_))) {
            self.open = Some(connection);
        }
        answer
    }
}
