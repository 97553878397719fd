//! The file format of a journal segment. Compression and encryption are handled elsewhere.
//!
//! ```text
//! file    = envelope as JSON, newline, content (compressed, perhaps encrypted)
//! content = header as JSON, newline, the bytes of the chunks
//! ```

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::model::transfer::journal::{Chunk, Header};

/// The newest format version that this release reads and writes.
pub const FORMAT: u32 = 1;

/// The first line of a segment, which is never compressed or encrypted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Envelope {
    /// The version of the format.
    pub format: u32,
    /// Identifies the encryption key, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The hex-encoded salt for deriving the per-segment key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salt: Option<String>,
    /// The [`checksum`] of the rest of the file. Absent in files from 0.5.0 or earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crc32c: Option<u32>,
}

/// Returns the CRC-32C of the bytes that are stored after an envelope.
pub fn checksum(stored: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(stored)
}

/// Whether a file's envelope has a checksum that matches. If not, only decompressing it shows whether it is damaged.
pub fn has_matching_checksum(file: &[u8]) -> bool {
    parse_first_line::<Envelope>(file).is_ok_and(|(envelope, size)| {
        envelope.crc32c.is_some_and(|expected| Some(expected) == file.get(size..).map(checksum))
    })
}

/// The content of a segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Segment {
    /// The parsed header.
    pub header: Header,
    content: Vec<u8>,
    header_size: usize,
}

impl Segment {
    /// Parses decrypted and decompressed segment content.
    ///
    /// # Errors
    /// If the header is malformed or does not match the content's size.
    pub fn parse(content: Vec<u8>) -> Result<Self, String> {
        let line = content.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        let (header, header_size) = (parse_header(line, (content.len() - line.len()) as u64)?, line.len());
        Ok(Self { header, content, header_size })
    }

    /// Returns the chunks with their bytes.
    pub fn chunks(&self) -> impl Iterator<Item = (&Chunk, &[u8])> {
        let mut rest = self.content.get(self.header_size..).unwrap_or_default();
        self.header.chunks.iter().filter_map(move |chunk| Some((chunk, chunk.cut_from(&mut rest)?)))
    }

    /// Returns the memory for reuse.
    pub fn into_buffer(self) -> Vec<u8> {
        self.content
    }
}

/// Parses the header line. `chunk_bytes` is the number of content bytes after it.
///
/// # Errors
/// If the header is malformed or its chunk lengths do not add up to `chunk_bytes`.
pub fn parse_header(line: &[u8], chunk_bytes: u64) -> Result<Header, String> {
    let (header, _): (Header, _) = parse_first_line(line)?;
    if header.data_len() == chunk_bytes {
        Ok(header)
    } else {
        Err("its size does not match its header".to_owned())
    }
}

/// Returns a value as a line of JSON.
pub fn json_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).unwrap_or_default();
    line.push(b'\n');
    line
}

/// Parses the first line as JSON. Also returns its size in bytes.
///
/// # Errors
/// If the line is missing or malformed.
pub fn parse_first_line<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize), String> {
    let line = bytes.split_inclusive(|byte| *byte == b'\n').next().filter(|line| line.ends_with(b"\n"));
    let line = line.ok_or("it has no first line")?;
    let value =
        serde_json::from_slice(line).map_err(|error| format!("its first line is damaged: {error}"))?;
    Ok((value, line.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = b"123456789";

    fn file(crc32c: Option<u32>) -> Vec<u8> {
        [&json_line(&Envelope { format: FORMAT, crc32c, ..Envelope::default() }), STORED].concat()
    }

    #[test]
    fn checksum_has_the_standard_check_value() {
        assert_eq!(checksum(STORED), 0xE306_9283);
    }

    #[test]
    fn only_a_matching_checksum_proves_a_file_intact() {
        let intact = file(Some(checksum(STORED)));
        assert!(has_matching_checksum(&intact));
        assert!(!has_matching_checksum(&file(None)));
        for position in intact.len() - STORED.len()..intact.len() {
            let mut flipped = intact.clone();
            flipped[position] ^= 1;
            assert!(
                !has_matching_checksum(&flipped) && !has_matching_checksum(&intact[..position]),
                "byte {position}"
            );
        }
    }
}
