//! Incrementally parses the commands in a replication stream.

use super::error::ValkeyError;
use super::writes::parse_number;
use crate::model::transfer::journal::Mark;

/// The maximum size of a RESP length line, in bytes: a type prefix, 20 digits and CRLF.
const MAX_LINE_BYTES: usize = 23;
/// How many bytes of each word are needed to determine a command's [`Kind`].
const MAX_WORD_BYTES: usize = 10;

/// `FLUSHALL` as a load sends it. Valkey ignores the case but replicates the spelling, so the journal can tell it from
/// a client's flush, which users may want to undo.
pub const LOADER_FLUSHALL: &str = "fLuShAlL";
/// Like [`LOADER_FLUSHALL`], for `FLUSHDB`.
pub const LOADER_FLUSHDB: &str = "fLuShDb";

/// The kinds of commands that the continuous backup's journal distinguishes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `PING`.
    Heartbeat,
    /// `REPLCONF GETACK`, sent when a client is blocked in `WAIT` or `WAITAOF`, or the server is
    /// shutting down.
    AckRequest,
    /// Any other command.
    Write(Option<Mark>),
}

impl Kind {
    fn of([name, first, second]: &[Vec<u8>; 3]) -> Self {
        let is = |word: &[u8], known: &str| word.eq_ignore_ascii_case(known.as_bytes());
        let is_import = || is(name, "CLUSTER") && is(first, "SYNCSLOTS");
        Self::Write(match name.len() {
            4 if is(name, "PING") => return Self::Heartbeat,
            8 if is(name, "REPLCONF") => return Self::AckRequest,
            6 if is(name, "SELECT") => parse_number(first).map(Mark::Select),
            7 if is(name, "FLUSHDB") && name != LOADER_FLUSHDB.as_bytes() => Some(Mark::Flush("FLUSHDB")),
            8 if is(name, "FLUSHALL") && name != LOADER_FLUSHALL.as_bytes() => Some(Mark::Flush("FLUSHALL")),
            7 if is_import() && is(second, "ESTABLISH") => Some(Mark::ImportBegan),
            7 if is_import() && is(second, "FINISH") => Some(Mark::ImportEnded),
            _ => None,
        })
    }
}

/// Finds command boundaries and classifies commands without buffering them.
#[derive(Clone, Debug, Default)]
pub struct Scanner {
    /// The offset of the next byte.
    offset: u64,
    /// A partially received length line.
    line: Vec<u8>,
    /// The number of arguments remaining in the current command.
    args_left: u64,
    /// The number of bytes remaining in the current argument, including its CRLF.
    bytes_left: u64,
    /// The first few bytes of the command's name and of its first two arguments.
    words: [Vec<u8>; 3],
    /// The index of the current argument; 0 for the name.
    index: usize,
}

impl Scanner {
    /// Creates a scanner at `offset`, which must be a command boundary.
    pub fn at(offset: u64) -> Self {
        Self { offset, ..Self::default() }
    }

    /// Scans the next bytes, calling `on_command` with the kind and end offset of each completed command.
    ///
    /// # Errors
    /// If the bytes are not valid commands.
    pub fn scan(
        &mut self,
        mut bytes: &[u8],
        mut on_command: impl FnMut(Kind, u64),
    ) -> Result<(), ValkeyError> {
        while !bytes.is_empty() {
            let is_in_arg = self.bytes_left > 0;
            let used = if is_in_arg { self.take_arg(bytes) } else { self.take_line(bytes)? };
            bytes = bytes.get(used..).unwrap_or_default();
            self.offset = self.offset.saturating_add(used as u64);
            if is_in_arg && self.bytes_left == 0 {
                (self.args_left, self.index) = (self.args_left - 1, self.index + 1);
                if self.args_left == 0 {
                    on_command(Kind::of(&self.words), self.offset);
                }
            }
        }
        Ok(())
    }

    /// Consumes as much of the current argument as `bytes` holds, and returns the number of bytes consumed.
    fn take_arg(&mut self, bytes: &[u8]) -> usize {
        let left = usize::try_from(self.bytes_left).unwrap_or(usize::MAX);
        let used = left.min(bytes.len());
        if let Some(word) = self.words.get_mut(self.index) {
            let wanted = used.min(left.saturating_sub(2)).min(MAX_WORD_BYTES - word.len());
            word.extend_from_slice(bytes.get(..wanted).unwrap_or_default());
        }
        self.bytes_left -= used as u64;
        used
    }

    /// Consumes a length line (`*3` or `$5`), buffering it if it is incomplete. Returns the number of bytes
    /// consumed.
    fn take_line(&mut self, bytes: &[u8]) -> Result<usize, ValkeyError> {
        let (prefix, buffered) = (if self.args_left == 0 { b'*' } else { b'$' }, self.line.len());
        let parsed = if buffered == 0 { read_length(bytes, prefix)? } else { None };
        let (length, size) = if let Some(parsed) = parsed {
            parsed
        } else {
            self.line.extend(bytes.iter().take(MAX_LINE_BYTES));
            let Some(parsed) = read_length(&self.line, prefix)? else { return Ok(bytes.len()) };
            self.line.clear();
            parsed
        };
        if self.args_left > 0 {
            self.bytes_left = length.saturating_add(2);
        } else if length > 0 {
            self.words.iter_mut().for_each(Vec::clear);
            (self.args_left, self.index) = (length, 0);
        } else {
            return Err(not_a_command());
        }
        Ok(size - buffered)
    }
}

/// Splits the first command into `args` and returns its size in bytes, or `None` if it is incomplete.
///
/// # Errors
/// If the bytes are not a command.
pub fn split_command<'a>(bytes: &'a [u8], args: &mut Vec<&'a [u8]>) -> Result<Option<usize>, ValkeyError> {
    args.clear();
    let Some((count, mut size)) = read_length(bytes, b'*')? else { return Ok(None) };
    if count == 0 {
        return Err(not_a_command());
    }
    for _ in 0..count {
        let Some((length, line_size)) = read_length(bytes.get(size..).unwrap_or_default(), b'$')? else {
            return Ok(None);
        };
        let start = size + line_size;
        let end = start.saturating_add(usize::try_from(length).unwrap_or(usize::MAX));
        size = end.saturating_add(2);
        let Some(arg) = bytes.get(start..end).filter(|_| size <= bytes.len()) else { return Ok(None) };
        args.push(arg);
    }
    Ok(Some(size))
}

/// Returns the number in a line such as `$12`, and the size of the line; `None` if it is not complete.
fn read_length(bytes: &[u8], prefix: u8) -> Result<Option<(u64, usize)>, ValkeyError> {
    let mut number: u64 = 0;
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            _ if at == 0 && *byte == prefix => {}
            b'0'..=b'9' if (1..MAX_LINE_BYTES - 2).contains(&at) => {
                number = number.saturating_mul(10).saturating_add(u64::from(byte - b'0'));
            }
            b'\r' if at > 1 => {
                return match bytes.get(at + 1) {
                    None => Ok(None),
                    Some(b'\n') => Ok(Some((number, at + 2))),
                    Some(_) => Err(not_a_command()),
                };
            }
            _ => return Err(not_a_command()),
        }
    }
    Ok(None)
}

fn not_a_command() -> ValkeyError {
    ValkeyError::Protocol("the replication stream contains data that is not a command".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &[u8] =
        b"*1\r\n$4\r\nping\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$18\r\n*1\r\n$8\r\nFLUSHALL\r\n\r\n\
                            *1\r\n$8\r\nflushall\r\n*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

    #[test]
    fn finds_commands_at_any_chunk_size() {
        let expected = [
            (Kind::Heartbeat, 114),
            (Kind::Write(None), 158),
            (Kind::Write(Some(Mark::Flush("FLUSHALL"))), 176),
            (Kind::AckRequest, 213),
        ];
        for size in 1..=STREAM.len() {
            let (mut scanner, mut commands) = (Scanner::at(100), Vec::new());
            for piece in STREAM.chunks(size) {
                scanner.scan(piece, |kind, end| commands.push((kind, end))).unwrap();
            }
            assert_eq!(commands, expected, "with {size}-byte chunks");
        }
    }

    #[test]
    fn marks_selects_and_imports() {
        for (command, expected) in [
            ("SELECT 12", Some(Mark::Select(12))),
            ("CLUSTER SYNCSLOTS ESTABLISH SOURCE a NAME b SLOTSRANGE 0 9", Some(Mark::ImportBegan)),
            ("cluster syncslots finish STATE failed NAME b", Some(Mark::ImportEnded)),
            ("CLUSTER SYNCSLOTS SNAPSHOT-EOF", None),
            ("SET SYNCSLOTS FINISH", None),
            (LOADER_FLUSHALL, None),
        ] {
            let (mut bytes, mut kinds) = (Vec::new(), Vec::new());
            crate::protocol::resp::write_command(&mut bytes, &command.split(' ').collect::<Vec<_>>())
                .unwrap();
            Scanner::at(0).scan(&bytes, |kind, _| kinds.push(kind)).unwrap();
            assert_eq!(kinds, [Kind::Write(expected)], "{command}");
        }
    }

    #[test]
    fn splits_only_complete_commands() {
        let (set, mut args) = (STREAM.get(14..).unwrap(), Vec::new());
        for prefix_len in 0..44 {
            assert_eq!(split_command(set.get(..prefix_len).unwrap(), &mut args), Ok(None));
        }
        assert_eq!(split_command(set, &mut args), Ok(Some(44)));
        assert_eq!(args, [&b"SET"[..], b"", b"*1\r\n$8\r\nFLUSHALL\r\n"]);
        assert!(split_command(b"+OK\r\n", &mut args).is_err());
    }
}
