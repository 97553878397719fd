//! A minimal RESP2 client for the cluster check and for the plain lanes (the writers that use no client
//! library).
//!
//! It implements only the protocol: key slots, redirects and the slot map. It shares no code with the
//! operator, so a bug in the operator's protocol code cannot also be in the check that should catch it. It
//! never retries, reconnects or follows a redirect on its own.

mod cluster;
mod connection;
mod parser;
mod tls;

pub use crate::resp::cluster::{Endpoint, Redirect, SLOTS, SlotMap, SlotRange, key_slot, tag_for};
pub use crate::resp::connection::{
    Access, Connection, Connector, Credentials, Fault, Socket, Stream, direct_connector, plain_socket,
};
pub use crate::resp::parser::{Reply, encode_command, parse_reply};
pub use crate::resp::tls::{plain_or_tls_connector, presented_certificate, tls_connector};
