//! Errors from communicating with a node, categorized independently of the client library.

use std::io::{self, ErrorKind};

use crate::model::ProbeFailure;

/// Why a command failed or received no reply.
///
/// After `Timeout` and `Reset` the command may have been executed. The connection is then closed
/// and the state of the node read again; the command is never repeated blindly.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ValkeyError {
    /// No process listens at the address.
    #[error("connection refused")]
    Refused,
    /// There is no route to the address, or the host does not acknowledge TCP packets. The worker is
    /// down or partitioned.
    #[error("address unreachable")]
    Unreachable,
    /// The other end has closed the connection.
    #[error("connection closed")]
    Reset,
    /// The request timed out.
    #[error("request timed out")]
    Timeout,
    /// The node does not accept the user or its password (`WRONGPASS`, `NOAUTH`), or the client certificate.
    #[error("authentication failed: {}", shortened_message(.0))]
    Auth(String),
    /// `NOPERM`: the user lacks the permission.
    #[error("permission denied: {}", shortened_message(.0))]
    Denied(String),
    /// `LOADING`: the node is loading a dataset.
    #[error("the node is loading its dataset")]
    Loading,
    /// `BUSY`: a script or function is blocking the node.
    #[error("the node is busy with a script")]
    Busy,
    /// Any other error reply, verbatim.
    #[error("the node returned an error: {}", shortened_message(.0))]
    Server(String),
    /// The reply does not have the command's documented format.
    #[error("unexpected response: {}", shortened_message(.0))]
    Protocol(String),
}

/// The maximum displayed length of a node's message, in characters. This bounds the size of logs,
/// events and conditions.
const MAX_SHOWN_CHARS: usize = 300;

/// Truncates a node's message and flattens it to one line.
fn shortened_message(text: &str) -> String {
    text.chars().take(MAX_SHOWN_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

impl From<io::Error> for ValkeyError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::ConnectionRefused => Self::Refused,
            // `TimedOut` comes from the kernel: the other host has acknowledged nothing.
            ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
                Self::Unreachable
            }
            _ => Self::Reset,
        }
    }
}

impl ValkeyError {
    /// Returns a short name for metrics and conditions, from a closed set.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Refused => "Refused",
            Self::Unreachable => "Unreachable",
            Self::Reset => "Reset",
            Self::Timeout => "Timeout",
            Self::Auth(_) => "Auth",
            Self::Denied(_) => "Denied",
            Self::Loading => "Loading",
            Self::Busy => "Busy",
            Self::Server(_) => "Server",
            Self::Protocol(_) => "Protocol",
        }
    }

    /// Parses an error reply by its first word.
    pub fn from_error_reply(text: &str) -> Self {
        match text.split_whitespace().next().unwrap_or_default() {
            "NOAUTH" | "WRONGPASS" => Self::Auth(text.to_owned()),
            "NOPERM" => Self::Denied(text.to_owned()),
            "LOADING" => Self::Loading,
            "BUSY" => Self::Busy,
            _ => Self::Server(text.to_owned()),
        }
    }

    /// Whether the node does not know the node ID passed to `CLUSTER REPLICATE` or `CLUSTER FORGET`.
    pub fn is_unknown_node(&self) -> bool {
        matches!(self, Self::Server(text) if text.contains("Unknown node"))
    }

    /// Whether the node's Valkey version does not support the command.
    pub fn is_unknown_command(&self) -> bool {
        matches!(self, Self::Server(text) if text.contains("unknown subcommand") || text.contains("unknown command"))
    }

    /// Whether the connection is unusable, so that reconnecting may help.
    pub fn is_connection_error(&self) -> bool {
        matches!(self, Self::Refused | Self::Unreachable | Self::Reset | Self::Timeout | Self::Auth(_))
    }

    /// Whether a process accepted the TCP connection, and then replied or closed it.
    pub fn has_reached_server(&self) -> bool {
        !matches!(self, Self::Refused | Self::Unreachable | Self::Timeout)
    }

    /// Classifies the error as a probe failure.
    pub fn probe_failure(&self) -> ProbeFailure {
        match self {
            Self::Refused => ProbeFailure::Refused,
            Self::Unreachable | Self::Timeout => ProbeFailure::Timeout,
            Self::Reset => ProbeFailure::Reset,
            Self::Auth(_) | Self::Denied(_) => ProbeFailure::Auth,
            Self::Loading | Self::Busy => ProbeFailure::Busy,
            Self::Server(text) if text.starts_with("ERR max number of clients") => {
                ProbeFailure::TooManyClients
            }
            Self::Server(_) | Self::Protocol(_) => ProbeFailure::Garbled,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error messages were captured from Valkey 8.0.1, 8.1.1 and 9.1.2.
    #[test]
    fn classifies_error_replies() {
        let cases = [
            ("NOAUTH Authentication required.", "Auth"),
            ("WRONGPASS invalid username-password pair or user is disabled.", "Auth"),
            ("NOPERM User op has no permissions to run the 'config|get' command", "Denied"),
            ("LOADING Valkey is loading the dataset in memory", "Loading"),
            (
                "BUSY Valkey is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
                "Busy",
            ),
            ("ERR Slot 5 is already busy", "Server"),
            ("", "Server"),
        ];
        for (text, code) in cases {
            assert_eq!(ValkeyError::from_error_reply(text).code(), code, "{text}");
        }
        let full = ValkeyError::from_error_reply("ERR max number of clients + cluster connections reached");
        assert_eq!(full.probe_failure(), ProbeFailure::TooManyClients);
        let long =
            ValkeyError::from_error_reply(&format!("ERR one\r\ntwo{}", "!".repeat(100_000))).to_string();
        assert!(long.starts_with("the node returned an error: ERR one  two!"), "{long}");
        assert!(long.len() < 2 * MAX_SHOWN_CHARS, "{long}");
        let unknown =
            ValkeyError::from_error_reply("ERR Unknown node 0000000000000000000000000000000000000000");
        assert!(unknown.is_unknown_node() && !unknown.is_unknown_command() && !unknown.is_connection_error());
        assert!(
            ValkeyError::from_error_reply("ERR unknown subcommand 'MIGRATESLOTS'. Try CLUSTER HELP.")
                .is_unknown_command()
        );
    }
}
