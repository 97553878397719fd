//! Recognises Valkey's own error replies in the text of an error.
//!
//! That text ends with the output of [`with_address`]. Callers may put context before it, but must not
//! append anything until it has been examined.

/// Returns the error text for a server's error reply.
pub(super) fn with_address(address: &str, reply: &str) -> String {
    format!("{address}: {reply}")
}

/// Whether this server's ACL denied the command. The error must have no added context.
pub(crate) fn is_denied_by(address: &str, error: &str) -> bool {
    error.starts_with(&with_address(address, "NOPERM"))
}

/// Whether `RESTORE` could not read a value.
pub(crate) fn is_bad_payload(error: &str) -> bool {
    error.ends_with("Bad data format")
}

/// Whether the node does not accept this form of a command.
pub(crate) fn is_unsupported_form(error: &str) -> bool {
    error.ends_with("ERR syntax error") || error.to_lowercase().contains(" in cluster mode")
}

/// Whether the node has reached `maxmemory`.
pub(crate) fn is_out_of_memory(error: &str) -> bool {
    error.contains(": OOM ")
}

/// Whether the node does not have the requested database.
pub(crate) fn is_unknown_database(error: &str) -> bool {
    error.ends_with("DB index is out of range")
}

/// Whether the key to restore already exists.
pub(crate) fn is_existing_key(error: &str) -> bool {
    error.contains(": BUSYKEY ")
}

/// Whether `COMMAND GETKEYS` was asked about a command without keys.
pub(crate) fn is_keyless_command(error: &str) -> bool {
    error.contains("no key arguments")
}
