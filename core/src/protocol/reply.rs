//! A reply, independent of the client library and of the protocol version (RESP2 or RESP3).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::error::ValkeyError;

/// A successful reply from a node. Error replies are represented as [`ValkeyError`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// No value (`ACL GETUSER` of a user that does not exist).
    Nil,
    /// An integer; booleans are 1 and 0.
    Int(i64),
    /// A UTF-8 string. Floating-point numbers are converted to strings.
    Text(String),
    /// A string that is not valid UTF-8, such as a binary key name.
    Bytes(Vec<u8>),
    /// A list.
    List(Vec<Reply>),
    /// A map (RESP3).
    Map(BTreeMap<String, Reply>),
}

impl From<Vec<u8>> for Reply {
    fn from(bytes: Vec<u8>) -> Self {
        match String::from_utf8(bytes) {
            Ok(text) => Self::Text(text),
            Err(binary) => Self::Bytes(binary.into_bytes()),
        }
    }
}

impl Reply {
    /// Returns the text.
    pub fn text(&self) -> Result<&str, ValkeyError> {
        match self {
            Self::Text(text) => Ok(text),
            other => Err(other.unexpected("a string")),
        }
    }

    /// Returns the text, replacing invalid UTF-8. Use this for replies that contain client-supplied
    /// data (usernames, patterns, settings), so that one bad value does not make the rest unreadable.
    pub fn lossy_text(&self) -> Result<Cow<'_, str>, ValkeyError> {
        match self {
            Self::Bytes(bytes) => Ok(String::from_utf8_lossy(bytes)),
            other => other.text().map(Cow::Borrowed),
        }
    }

    /// Returns the bytes as they were sent.
    pub fn bytes(&self) -> Result<Vec<u8>, ValkeyError> {
        match self {
            Self::Text(text) => Ok(text.clone().into_bytes()),
            Self::Bytes(bytes) => Ok(bytes.clone()),
            other => Err(other.unexpected("bytes")),
        }
    }

    /// Returns the number, even if it was sent as text.
    pub fn int(&self) -> Result<i64, ValkeyError> {
        match self {
            Self::Int(n) => Ok(*n),
            Self::Text(text) => text.parse().map_err(|_| self.unexpected("a number")),
            Self::Nil | Self::Bytes(_) | Self::List(_) | Self::Map(_) => Err(self.unexpected("a number")),
        }
    }

    /// Checks that the reply is `OK`.
    pub fn ok(&self) -> Result<(), ValkeyError> {
        match self {
            Self::Text(text) if text == "OK" => Ok(()),
            other => Err(other.unexpected("OK")),
        }
    }

    /// Returns names and values, sent as a map (RESP3) or as a flat list (RESP2).
    pub fn fields(&self) -> Result<BTreeMap<String, Reply>, ValkeyError> {
        match self {
            Self::Map(map) => Ok(map.clone()),
            Self::List(items) => items
                .chunks(2)
                .map(|pair| match pair {
                    [Self::Text(name), value] => Ok((name.clone(), value.clone())),
                    _ => Err(self.unexpected("names and values")),
                })
                .collect(),
            Self::Nil | Self::Int(_) | Self::Text(_) | Self::Bytes(_) => {
                Err(self.unexpected("names and values"))
            }
        }
    }

    /// Returns string or numeric fields as strings, such as the reply to `CONFIG GET`. Invalid UTF-8 is
    /// replaced, because clients can set arbitrary values.
    pub fn text_fields(&self) -> Result<BTreeMap<String, String>, ValkeyError> {
        let to_text = |(name, value): (String, Reply)| match value {
            Self::Int(n) => Ok((name, n.to_string())),
            other => Ok((name, other.lossy_text()?.into_owned())),
        };
        self.fields()?.into_iter().map(to_text).collect()
    }

    fn unexpected(&self, expected: &str) -> ValkeyError {
        let got = match self {
            Self::Nil => "nothing".to_owned(),
            Self::Int(n) => format!("the number {n}"),
            // Truncate the reply, which can be long and can contain secrets (`ACL GETUSER`).
            Self::Text(text) => format!("the string {:?}", text.chars().take(40).collect::<String>()),
            Self::Bytes(bytes) => format!("{} bytes of binary data", bytes.len()),
            Self::List(items) => format!("a list of {}", items.len()),
            Self::Map(map) => format!("a map of {}", map.len()),
        };
        ValkeyError::Protocol(format!("expected {expected}, got {got}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(t: &str) -> Reply {
        Reply::Text(t.to_owned())
    }

    #[test]
    fn parses_fields_from_list_or_map() {
        let flat = Reply::List(vec![text("maxmemory"), text("0"), text("save"), text("")]);
        let map = Reply::Map(BTreeMap::from([("maxmemory".into(), text("0")), ("save".into(), text(""))]));
        assert_eq!(flat.text_fields().unwrap(), map.text_fields().unwrap());
        assert_eq!(flat.text_fields().unwrap()["maxmemory"], "0");
    }

    #[test]
    fn tolerates_binary_field_values() {
        let reply =
            Reply::List(vec![text("maxmemory"), text("0"), text("save"), Reply::Bytes(vec![b'a', 0xff])]);
        let fields = reply.text_fields().unwrap();
        assert_eq!((fields["maxmemory"].as_str(), fields["save"].as_str()), ("0", "a\u{fffd}"));
        assert!(Reply::Bytes(vec![0xff]).text().is_err());
    }

    #[test]
    fn type_error_describes_reply() {
        let odd_length_list = Reply::List(vec![text("a"), text("b"), text("c")]);
        assert_eq!(
            odd_length_list.fields().unwrap_err().to_string(),
            "unexpected response: expected names and values, got a list of 3"
        );
        assert!(Reply::Nil.text().is_err() && Reply::Nil.lossy_text().is_err());
        assert!(text("QUEUED").ok().is_err());
        assert_eq!(text("12").int().unwrap(), 12);
        assert!(text("twelve").int().is_err());
    }
}
