//! Low-level RDB input: length and string encodings, and the checksum.

use std::io::{BufRead, Write};

use crc_fast::CrcAlgorithm::Crc64Redis;
use crc_fast::Digest;

use super::error::{RdbError, Result};

/// The maximum LZF expansion ratio: a 3-byte back reference yields at most 264 bytes.
const LZF_EXPANSION: usize = 88;
/// The longest string that is decoded, in bytes: Valkey's `proto-max-bulk-len`.
const MAX_STRING_BYTES: usize = 512 << 20;

/// A string's encoding, as given by its prefix.
enum Encoding {
    /// A raw string of this many bytes.
    Plain(u64),
    /// An integer of this many bytes.
    Number(u64),
    /// The compressed length, the uncompressed length, and LZF data.
    Lzf,
}

/// Reads from `stream`, checksumming every byte and also writing it to `copy`.
pub(super) struct Input<R, W> {
    stream: R,
    copy: W,
    /// How many bytes of the stream's buffer have been read. They are checksummed and copied in bulk,
    /// which is far cheaper than doing so per value.
    used: usize,
    /// The number of bytes consumed before the current buffer.
    consumed: u64,
    checksum: Digest,
    /// The bytes read so far by the running [`Input::capture`] call; `None` outside such a call.
    captured: Option<Vec<u8>>,
}

impl<R: BufRead, W: Write> Input<R, W> {
    pub(super) fn new(stream: R, copy: W) -> Self {
        Self { stream, copy, used: 0, consumed: 0, checksum: Digest::new(Crc64Redis), captured: None }
    }

    pub(super) fn position(&self) -> u64 {
        self.consumed + self.used as u64
    }

    /// Appends the bytes that `read` reads to `into`.
    pub(super) fn capture(
        &mut self,
        into: &mut Vec<u8>,
        read: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.captured = Some(std::mem::take(into));
        let result = read(self);
        *into = self.captured.take().unwrap_or_default();
        result
    }

    /// Passes the next `count` bytes to `on_chunk`, in one or more chunks.
    fn read(&mut self, mut count: u64, mut on_chunk: impl FnMut(&[u8])) -> Result<()> {
        while count > 0 {
            let unread = self.stream.fill_buf()?.get(self.used..).unwrap_or_default();
            let chunk = unread.get(..usize::try_from(count).unwrap_or(usize::MAX)).unwrap_or(unread);
            if chunk.is_empty() && self.used == 0 {
                return Err(RdbError::Truncated);
            }
            on_chunk(chunk);
            if let Some(captured) = &mut self.captured {
                captured.extend_from_slice(chunk);
            }
            self.used += chunk.len();
            count -= chunk.len() as u64;
            if count > 0 {
                self.consume_used()?;
            }
        }
        Ok(())
    }

    /// Checksums, copies and consumes the bytes read so far.
    fn consume_used(&mut self) -> Result<()> {
        let used = self.stream.fill_buf()?.get(..self.used).unwrap_or_default();
        self.checksum.update(used);
        self.copy.write_all(used)?;
        self.stream.consume(self.used);
        (self.consumed, self.used) = (self.position(), 0);
        Ok(())
    }

    /// Finishes reading and verifies the checksum, if any. `rdbchecksum no` stores a checksum of 0.
    pub(super) fn finish(&mut self, has_checksum: bool) -> Result<()> {
        self.consume_used()?;
        if !has_checksum {
            return Ok(());
        }
        let (computed, stored) = (self.checksum.finalize(), u64::from_le_bytes(self.array()?));
        self.consume_used()?;
        if stored == 0 || stored == computed {
            Ok(())
        } else {
            Err(RdbError::Damaged("its checksum is wrong"))
        }
    }

    pub(super) fn skip(&mut self, count: u64) -> Result<()> {
        self.read(count, |_| ())
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        let mut unfilled = bytes.as_mut_slice();
        // The chunks add up to `N` bytes, so writing them cannot fail.
        self.read(N as u64, |chunk| drop(unfilled.write_all(chunk)))?;
        Ok(bytes)
    }

    /// Reads one byte. This runs several times per key, so it takes the byte straight from the buffer if it can.
    pub(super) fn byte(&mut self) -> Result<u8> {
        let Some(&byte) = self.stream.fill_buf()?.get(self.used) else {
            return self.array().map(|[byte]| byte);
        };
        self.used += 1;
        if let Some(captured) = &mut self.captured {
            captured.push(byte);
        }
        Ok(byte)
    }

    fn bytes(&mut self, count: u64) -> Result<Vec<u8>> {
        if count > MAX_STRING_BYTES as u64 {
            return Err(RdbError::Damaged("a string is longer than 512 MiB"));
        }
        let mut bytes = Vec::new();
        self.read(count, |chunk| bytes.extend_from_slice(chunk))?;
        Ok(bytes)
    }

    fn encoding(&mut self) -> Result<Encoding> {
        let first = self.byte()?;
        Ok(match first {
            0..0x40 => Encoding::Plain(first.into()),
            0x40..0x80 => Encoding::Plain(u16::from_be_bytes([first & 0x3f, self.byte()?]).into()),
            0x80 => Encoding::Plain(u32::from_be_bytes(self.array()?).into()),
            0x81 => Encoding::Plain(u64::from_be_bytes(self.array()?)),
            0xc0..0xc3 => Encoding::Number(1 << (first & 3)),
            0xc3 => Encoding::Lzf,
            _ => return Err(RdbError::Damaged("a length has an unknown encoding")),
        })
    }

    /// Reads an unsigned integer in the variable-size RDB length encoding, which is also used for counts and
    /// IDs.
    pub(super) fn length(&mut self) -> Result<u64> {
        match self.encoding()? {
            Encoding::Plain(length) => Ok(length),
            Encoding::Number(_) | Encoding::Lzf => {
                Err(RdbError::Damaged("expected a length, found a string"))
            }
        }
    }

    pub(super) fn skip_lengths(&mut self, count: u64) -> Result<()> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    pub(super) fn skip_string(&mut self) -> Result<()> {
        match self.encoding()? {
            Encoding::Plain(count) | Encoding::Number(count) => self.skip(count),
            Encoding::Lzf => {
                let (compressed, _) = (self.length()?, self.length()?);
                self.skip(compressed)
            }
        }
    }

    pub(super) fn skip_strings(&mut self, count: u64) -> Result<()> {
        (0..count).try_for_each(|_| self.skip_string())
    }

    /// Reads and decodes a string.
    pub(super) fn string(&mut self) -> Result<Vec<u8>> {
        let number: i32 = match self.encoding()? {
            Encoding::Plain(count) => return self.bytes(count),
            Encoding::Lzf => return self.compressed_string(),
            Encoding::Number(1) => i8::from_le_bytes(self.array()?).into(),
            Encoding::Number(2) => i16::from_le_bytes(self.array()?).into(),
            Encoding::Number(_) => i32::from_le_bytes(self.array()?),
        };
        Ok(number.to_string().into_bytes())
    }

    fn compressed_string(&mut self) -> Result<Vec<u8>> {
        let (count, length) = (self.length()?, self.length()?);
        let compressed = self.bytes(count)?;
        let max_length = compressed.len().saturating_mul(LZF_EXPANSION).min(MAX_STRING_BYTES);
        let length = usize::try_from(length).ok().filter(|length| (1..=max_length).contains(length));
        let text =
            length.and_then(|length| lzf::decompress(&compressed, length).ok().filter(|t| t.len() == length));
        text.ok_or(RdbError::Damaged("a compressed string cannot be decoded"))
    }
}

/// Appends a length in its shortest encoding.
pub(super) fn write_length(to: &mut Vec<u8>, length: u64) {
    match length.to_be_bytes() {
        [0, 0, 0, 0, 0, 0, 0, low @ 0..0x40] => to.push(low),
        [0, 0, 0, 0, 0, 0, high @ 0..0x40, low] => to.extend([0x40 | high, low]),
        [0, 0, 0, 0, rest @ ..] => to.extend([0x80].into_iter().chain(rest)),
        all => to.extend([0x81].into_iter().chain(all)),
    }
}

/// Appends a string without compression.
pub(super) fn write_string(to: &mut Vec<u8>, text: &[u8]) {
    write_length(to, text.len() as u64);
    to.extend_from_slice(text);
}
