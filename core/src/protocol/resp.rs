//! Encodes commands and parses replies in RESP2. Used by the operator, and by the blocking connections of the
//! backup, restore and journal Pods.

use std::io::{self, BufRead, ErrorKind, Read as _, Write};

/// The maximum line length, in bytes. A line holds a status, an error or a number.
const MAX_LINE_BYTES: u64 = 64 << 10;
/// The maximum nesting depth of a reply. `COMMAND INFO` needs nine levels.
const MAX_DEPTH: u32 = 16;

/// A reply as it was sent, which may be an error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// A status or a string.
    Text(Vec<u8>),
    /// An error, with its code as the first word.
    Error(String),
    /// An integer.
    Number(i64),
    /// An array.
    List(Vec<Value>),
    /// No value.
    Nil,
}

impl Value {
    /// Returns the text, which is empty for other replies.
    pub fn text(&self) -> String {
        if let Self::Text(bytes) = self { String::from_utf8_lossy(bytes).into_owned() } else { String::new() }
    }

    /// Returns the items of an array, or an empty slice for other replies.
    pub fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { &[] }
    }

    /// Looks up a name in an array of alternating names and values. Returns `Nil` if it is missing.
    pub fn field(&self, name: &str) -> &Self {
        let pair = self.items().as_chunks().0.iter().find(|[field, _]| field.text() == name);
        pair.map_or(&Self::Nil, |[_, value]| value)
    }

    /// Returns the items that are strings.
    pub fn texts(&self) -> impl Iterator<Item = &[u8]> {
        self.items()
            .iter()
            .filter_map(|item| if let Self::Text(text) = item { Some(text.as_slice()) } else { None })
    }
}

/// Encodes commands into one buffer.
pub fn encode<W: AsRef<[u8]>>(commands: impl IntoIterator<Item = impl AsRef<[W]>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands {
        // Writing to a `Vec` cannot fail.
        let _ = write_command(&mut bytes, command.as_ref());
    }
    bytes
}

/// Writes one command without copying its arguments.
pub fn write_command(to: &mut impl Write, args: &[impl AsRef<[u8]>]) -> io::Result<()> {
    write_length(to, b'*', args.len())?;
    for arg in args {
        write_length(to, b'$', arg.as_ref().len())?;
        to.write_all(arg.as_ref())?;
        to.write_all(b"\r\n")?;
    }
    Ok(())
}

/// Writes a line such as `$12` that starts with the prefix `kind`.
fn write_length(to: &mut impl Write, kind: u8, length: usize) -> io::Result<()> {
    // Most lengths have one digit, and a restore writes several per key.
    if let Ok(digit @ 0..10) = u8::try_from(length) {
        return to.write_all(&[kind, b'0' + digit, b'\r', b'\n']);
    }
    to.write_all(&[kind])?;
    to.write_all(itoa::Buffer::new().format(length).as_bytes())?;
    to.write_all(b"\r\n")
}

/// Reads a line and strips its terminator.
pub fn read_line(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    let length = from.take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
    if line.pop() != Some(b'\n') {
        return Err(if length as u64 == MAX_LINE_BYTES {
            not_resp()
        } else {
            ErrorKind::UnexpectedEof.into()
        });
    }
    line.pop_if(|last| *last == b'\r');
    Ok(line)
}

/// Parses the first reply in a buffer, and returns it with its size in bytes. Returns `None` if it is incomplete.
#[inline]
pub fn decode(buffer: &[u8]) -> io::Result<Option<(Value, usize)>> {
    match buffer.first() {
        None => return Ok(None),
        Some(b'+' | b'-' | b':' | b'$' | b'*') => {}
        // Reject other protocols, such as TLS, on the first byte, because they may never send a line terminator.
        Some(_) => return Err(not_resp()),
    }
    let mut rest = buffer;
    match read_nested(&mut rest, MAX_DEPTH, buffer.len() as u64) {
        Ok(value) => Ok(Some((value, buffer.len() - rest.len()))),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads one reply from a stream.
pub fn read_value(from: &mut impl BufRead) -> io::Result<Value> {
    read_nested(from, MAX_DEPTH, u64::MAX)
}

/// Reads a reply from at most `available` bytes. A longer string is reported as incomplete before it is read, so
/// that [`decode`] does not copy a partial reply again each time a packet arrives.
fn read_nested(from: &mut impl BufRead, depth_left: u32, available: u64) -> io::Result<Value> {
    let line = read_line(from)?;
    Ok(match line.split_first() {
        Some((b'+', text)) => Value::Text(text.to_vec()),
        Some((b'-', text)) => Value::Error(String::from_utf8_lossy(text).into_owned()),
        Some((b':', digits)) => Value::Number(parse_number(digits)?),
        Some((b'$' | b'*', b"-1")) => Value::Nil,
        Some((b'$', digits)) => {
            let length: u64 = parse_number(digits)?;
            if length > available {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            Value::Text(read_string(from, length)?)
        }
        Some((b'*', digits)) if depth_left > 0 => {
            let items =
                (0..parse_number::<u64>(digits)?).map(|_| read_nested(from, depth_left - 1, available));
            Value::List(items.collect::<io::Result<_>>()?)
        }
        _ => return Err(not_resp()),
    })
}

/// Reads one command, and returns its arguments and its size in bytes.
pub fn read_command(from: &mut impl BufRead) -> io::Result<(Vec<Vec<u8>>, u64)> {
    let (count, mut size) = read_length(from, b"*")?;
    let mut args = Vec::new();
    for _ in 0..count {
        let (length, header) = read_length(from, b"$")?;
        args.push(read_string(from, length)?);
        size += header + length + 2;
    }
    Ok((args, size))
}

/// Reads a line such as `$12` that starts with the prefix `kind`. Returns its number and its size in bytes.
fn read_length(from: &mut impl BufRead, kind: &[u8]) -> io::Result<(u64, u64)> {
    let line = read_line(from)?;
    Ok((parse_number(line.strip_prefix(kind).ok_or_else(not_resp)?)?, line.len() as u64 + 2))
}

/// Reads a string and its terminator. Memory grows only with the bytes that arrive.
fn read_string(from: &mut impl BufRead, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(usize::try_from(length.min(MAX_LINE_BYTES)).unwrap_or_default());
    from.take(length).read_to_end(&mut bytes)?;
    from.read_exact(&mut [0; 2])?;
    Ok(bytes)
}

/// Parses a decimal number.
pub fn parse_number<N: std::str::FromStr>(digits: &[u8]) -> io::Result<N> {
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or_else(not_resp)
}

/// Returns the error for data that is not valid RESP2.
pub fn not_resp() -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        "the reply is not from Valkey or Redis; check the port and whether it expects TLS",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_round_trip() {
        let (args, mut bytes) = ([b"SET".to_vec(), b"a\r\nb".to_vec(), Vec::new()], Vec::new());
        write_command(&mut bytes, &args).unwrap();
        assert_eq!(read_command(&mut &bytes[..]).unwrap(), (args.to_vec(), bytes.len() as u64));
        for prefix_len in 0..bytes.len() {
            assert_eq!(read_command(&mut &bytes[..prefix_len]).unwrap_err().kind(), ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn lengths_count_bytes() {
        assert_eq!(encode([["AUTH", "u", "pä"]]), "*3\r\n$4\r\nAUTH\r\n$1\r\nu\r\n$3\r\npä\r\n".as_bytes());
    }

    #[test]
    fn lengths_of_any_width() {
        for length in [0, 9, 10, 255, 256, 265] {
            let text = "x".repeat(length);
            assert_eq!(encode([[&text]]), format!("*1\r\n${length}\r\n{text}\r\n").as_bytes());
        }
    }

    #[test]
    fn decode_waits_for_a_complete_reply() {
        let bytes = b"*2\r\n$4\r\na\r\nb\r\n:7\r\n+OK\r\n";
        for prefix_len in 0..18 {
            assert_eq!(decode(&bytes[..prefix_len]).unwrap(), None);
        }
        let reply = Value::List(vec![Value::Text(b"a\r\nb".to_vec()), Value::Number(7)]);
        assert_eq!(decode(bytes).unwrap(), Some((reply, 18)));
    }

    #[test]
    fn decode_rejects_tls_immediately() {
        assert!(decode(b"\x15\x03").is_err());
    }

    #[test]
    fn malformed_replies_fail() {
        for reply in ["HTTP/1.1 400\r\n", "$99999999999999\r\nx", "*99999999999999\r\n", &"*1\r\n".repeat(99)]
        {
            assert!(read_value(&mut reply.as_bytes()).is_err(), "{reply}");
        }
    }
}
