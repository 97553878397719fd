//! A minimal RESP2 client for the write checker's plain lanes and the cluster check.
//!
//! It implements only the protocol: key slots, redirects and the slot map. It shares no code with the
//! operator, so a shared bug cannot mask itself. It never retries, reconnects or follows a redirect on
//! its own.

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
