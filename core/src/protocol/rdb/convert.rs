//! Converts values that Valkey cannot load directly. `convert_hash` and `convert_stream` take an encoded value
//! and return the new type byte followed by the converted value.

use std::io::{self, Sink};

use super::error::{RdbError, Result};
use super::input::{Input, write_length, write_string};
use super::listpack::Listpack;
use super::types::{EXPIRING_HASH, HASH, LAST_SHARED_TYPE};
use super::value::{ENTRY_ID_BYTES, counters_after_length, skip_consumer, skip_group_header};

/// The placeholder consumer for entries released by `XNACK`. Valkey requires every pending entry to
/// have a consumer.
const RELEASED_CONSUMER: &[u8] = b"released-by-xnack";
/// Valkey's timestamp for a field that never expires, or a consumer that was never active.
const NO_TIMESTAMP: i64 = -1;

/// An in-memory value whose parts can be copied without decoding them.
struct SourceValue<'a> {
    bytes: &'a [u8],
    input: Input<&'a [u8], Sink>,
}

impl<'a> SourceValue<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, input: Input::new(bytes, io::sink()) }
    }

    /// Returns the bytes that `skip` consumes.
    fn raw_bytes(&mut self, skip: impl FnOnce(&mut Input<&'a [u8], Sink>) -> Result<()>) -> Result<&'a [u8]> {
        let position = |input: &Input<_, _>| usize::try_from(input.position()).unwrap_or(usize::MAX);
        let start = position(&self.input);
        skip(&mut self.input)?;
        self.bytes.get(start..position(&self.input)).ok_or(RdbError::Truncated)
    }
}

/// Hash fields in Valkey's format.
#[derive(Default)]
struct HashFields {
    /// The encoded field names and values.
    encoded: Vec<u8>,
    /// Each field's end offset in `encoded`, and its expiry time in Unix milliseconds.
    ends: Vec<(usize, i64)>,
}

impl HashFields {
    /// Finishes the field just appended to `encoded`. Redis uses 0 for "no expiry".
    fn end_field(&mut self, expires_ms: i64) {
        self.ends.push((self.encoded.len(), if expires_ms == 0 { NO_TIMESTAMP } else { expires_ms }));
    }

    /// Returns a plain hash unless a field expires, so that Valkey 8 can load it too.
    fn into_hash(self) -> Vec<u8> {
        let has_expiry = self.ends.iter().any(|(_, expires_ms)| *expires_ms != NO_TIMESTAMP);
        let mut hash = vec![if has_expiry { EXPIRING_HASH } else { HASH }];
        write_length(&mut hash, self.ends.len() as u64);
        let mut start = 0;
        for (end, expires_ms) in self.ends {
            hash.extend_from_slice(self.encoded.get(start..end).unwrap_or_default());
            if has_expiry {
                hash.extend(expires_ms.to_le_bytes());
            }
            start = end;
        }
        hash
    }
}

/// Converts a Redis hash with expiring fields. `is_packed` means that it is stored as a listpack, and
/// `has_minimum` that it starts with its earliest expiry time.
pub(super) fn convert_hash(value: &[u8], is_packed: bool, has_minimum: bool) -> Result<Vec<u8>> {
    let (mut original, mut fields) = (SourceValue::new(value), HashFields::default());
    let minimum = if has_minimum { i64::from_le_bytes(original.input.array()?) } else { 1 };
    if is_packed {
        let packed = original.input.string()?;
        let mut elements = Listpack::new(&packed)?;
        while let Some(name) = elements.next()? {
            let value = elements.next()?.ok_or(RdbError::Damaged("a hash field has no value"))?;
            write_string(&mut fields.encoded, &name.text());
            write_string(&mut fields.encoded, &value.text());
            fields.end_field(elements.number()?);
        }
    } else {
        for _ in 0..original.input.length()? {
            // Each expiry time is stored as `time - minimum + 1`, and 0 means no expiry.
            let expires_ms = match original.input.length()? {
                0 => Some(0),
                offset => minimum.checked_add_unsigned(offset - 1),
            };
            fields.encoded.extend_from_slice(original.raw_bytes(|input| input.skip_strings(2))?);
            fields.end_field(expires_ms.ok_or(RdbError::Damaged("a field has an invalid expiry time"))?);
        }
    }
    Ok(fields.into_hash())
}

/// Converts a stream with this type number. Returns `None` if no conversion is needed.
///
/// The idempotency state from `XADD … IDMP` is dropped. The length is recomputed, because Redis has
/// been known to write incorrect lengths, which Valkey 9.1 rejects.
pub(super) fn convert_stream(value: &[u8], type_number: u8) -> Result<Option<Vec<u8>>> {
    let (mut original, mut length) = (SourceValue::new(value), 0_u64);
    let entries = original.raw_bytes(|input| {
        for _ in 0..input.length()? {
            input.skip_string()?;
            // Each listpack starts with its number of live entries.
            length = length.saturating_add_signed(Listpack::new(&input.string()?)?.number()?);
        }
        Ok(())
    })?;
    if original.input.length()? == length && type_number <= LAST_SHARED_TYPE {
        return Ok(None);
    }
    let mut stream = [&[type_number.min(LAST_SHARED_TYPE)], entries].concat();
    write_length(&mut stream, length);
    stream.extend_from_slice(
        original.raw_bytes(|input| input.skip_lengths(counters_after_length(type_number)))?,
    );
    let groups = original.input.length()?;
    write_length(&mut stream, groups);
    for _ in 0..groups {
        convert_group(&mut original, type_number, &mut stream)?;
    }
    Ok(Some(stream))
}

fn convert_group(original: &mut SourceValue<'_>, type_number: u8, stream: &mut Vec<u8>) -> Result<()> {
    stream.extend_from_slice(original.raw_bytes(|input| skip_group_header(input, type_number))?);
    let count = original.input.length()?;
    let consumers =
        original.raw_bytes(|input| (0..count).try_for_each(|_| skip_consumer(input, type_number)))?;
    // Stream type 27 (Redis 8.8) lists the pending entries that `XNACK` has released from their consumers.
    let released = if type_number >= 27 { original.input.length()? } else { 0 };
    write_length(stream, count + u64::from(released > 0));
    stream.extend_from_slice(consumers);
    if released > 0 {
        write_string(stream, RELEASED_CONSUMER);
        // The placeholder consumer's last-seen and last-active times.
        stream.extend(0_i64.to_le_bytes());
        stream.extend(NO_TIMESTAMP.to_le_bytes());
        write_length(stream, released);
        stream.extend_from_slice(
            original.raw_bytes(|input| input.skip(released.saturating_mul(ENTRY_ID_BYTES)))?,
        );
    }
    Ok(())
}
