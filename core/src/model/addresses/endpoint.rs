//! The host name and port at which clients reach a node.

use std::fmt;

/// Where clients connect to a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// The host name.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}
