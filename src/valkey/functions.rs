//! Lists, loads and deletes function libraries. Valkey replicates libraries to replicas, but not to
//! other primaries.

use std::collections::BTreeMap;

use super::connection::Connection;
use super::protocol::error::ValkeyError;
use super::protocol::reply::Reply;
use crate::model::functions::{Libraries, library_digest};

/// Library source code, keyed by library name. The code may contain arbitrary bytes.
pub type Sources = BTreeMap<String, Vec<u8>>;

/// `FUNCTION LIST WITHCODE`. Returns an empty map if the node does not support the command.
pub async fn list_libraries(node: &dyn Connection) -> Result<Sources, ValkeyError> {
    match node.call(&["FUNCTION", "LIST", "WITHCODE"]).await {
        Err(why) if why.is_unknown_command() => Ok(Sources::new()),
        response => parse_sources(&response?),
    }
}

/// Returns the digest of each library.
pub fn library_digests(sources: &Sources) -> Libraries {
    sources.iter().map(|(name, code)| (name.clone(), library_digest(code))).collect()
}

/// `FUNCTION LOAD REPLACE`. The code itself declares the library's name.
pub async fn load_library(node: &dyn Connection, code: &[u8]) -> Result<(), ValkeyError> {
    run_command(node, vec![b"FUNCTION", b"LOAD", b"REPLACE", code]).await
}

/// `FUNCTION DELETE`. Succeeds if the library does not exist.
pub async fn delete_library(node: &dyn Connection, name: &str) -> Result<(), ValkeyError> {
    match run_command(node, vec![b"FUNCTION", b"DELETE", name.as_bytes()]).await {
        Err(ValkeyError::Server(why)) if why.contains("not found") => Ok(()),
        other => other,
    }
}

async fn run_command(node: &dyn Connection, argv: Vec<&[u8]>) -> Result<(), ValkeyError> {
    node.call_many_bytes(&[argv]).await.pop().unwrap_or(Err(ValkeyError::Reset)).map(|_| ())
}

fn parse_sources(reply: &Reply) -> Result<Sources, ValkeyError> {
    let Reply::List(items) = reply else {
        return Err(ValkeyError::Protocol("FUNCTION LIST did not return a list".to_owned()));
    };
    let library = |item: &Reply| {
        let fields = item.fields()?;
        let field = |name: &str| {
            fields
                .get(name)
                .ok_or_else(|| ValkeyError::Protocol(format!("FUNCTION LIST reply is missing {name}")))
        };
        Ok((field("library_name")?.text()?.to_owned(), field("library_code")?.bytes()?))
    };
    items.iter().map(library).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(t: &str) -> Reply {
        Reply::Text(t.to_owned())
    }

    #[test]
    fn parses_non_utf8_library() {
        let code = Reply::Bytes(b"#!lua name=a\n-- \xff".to_vec());
        let library =
            vec![text("library_name"), text("a"), text("engine"), text("LUA"), text("library_code"), code];
        let parsed = parse_sources(&Reply::List(vec![Reply::List(library)])).unwrap();
        assert_eq!(parsed, Sources::from([("a".to_owned(), b"#!lua name=a\n-- \xff".to_vec())]));
        assert!(parse_sources(&Reply::Nil).is_err());
        assert!(
            parse_sources(&Reply::List(vec![Reply::List(vec![text("library_name"), text("a")])])).is_err()
        );
    }
}
