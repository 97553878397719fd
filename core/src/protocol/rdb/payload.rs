//! The `DUMP` and `RESTORE` payload format: a type byte, the encoded value, an RDB version and a
//! checksum.

use crc_fast::CrcAlgorithm::Crc64Redis;

use super::convert::{convert_hash, convert_stream};
use super::error::{RdbError, Result};
use super::input::Input;
use super::types::{COMMON_VERSION, EXPIRING_HASH, NEWEST_VERSION, PATH_HASH, VALKEY_VERSION, ValueType};
use crate::model::Version;

/// The combined size of the version and checksum, in bytes.
const FOOTER_BYTES: usize = 10;
/// Describes the one type that can be skipped but not converted.
pub(super) const REDIS_ARRAY: &str = "a Redis 8.8 array";

/// Turns a type byte and encoded value into a payload that Valkey accepts. It is tagged with the oldest
/// RDB version that supports the type, because Valkey rejects the versions used by Redis 7.4 and later.
pub(super) fn finish_payload(payload: &mut Vec<u8>, kind: ValueType) -> Result<()> {
    let value = payload.get(1..).unwrap_or_default();
    let converted = match kind {
        ValueType::Native(_) => None,
        ValueType::Stream(type_number) => convert_stream(value, type_number)?,
        ValueType::RedisHash { is_packed, has_minimum } => Some(convert_hash(value, is_packed, has_minimum)?),
        ValueType::RedisArray => return Err(cannot_convert(REDIS_ARRAY)),
    };
    if let Some(converted) = converted {
        *payload = converted;
    }
    let version = match payload.first() {
        Some(&EXPIRING_HASH) => VALKEY_VERSION,
        Some(&PATH_HASH) => NEWEST_VERSION,
        _ => COMMON_VERSION,
    };
    append_footer(payload, version);
    Ok(())
}

fn append_footer(payload: &mut Vec<u8>, version: u16) {
    payload.extend(version.to_le_bytes());
    payload.extend(crc_fast::checksum(Crc64Redis, payload).to_le_bytes());
}

/// Converts the payload of a `FUNCTION RESTORE` that another server has accepted. Only the RDB version and the
/// checksum are rewritten.
pub fn convert_libraries(foreign: &[u8]) -> Vec<u8> {
    let mut payload = foreign.get(..foreign.len().saturating_sub(FOOTER_BYTES)).unwrap_or_default().to_vec();
    append_footer(&mut payload, COMMON_VERSION);
    payload
}

/// Returns the source code of each library in the payload of a `FUNCTION RESTORE`.
///
/// # Errors
/// If the payload is truncated.
pub fn libraries_in(payload: &[u8]) -> Result<Vec<Vec<u8>>> {
    let size = payload.len().saturating_sub(FOOTER_BYTES) as u64;
    let (mut input, mut libraries) = (Input::new(payload, std::io::sink()), Vec::new());
    while input.position() < size {
        // Each library follows a one-byte opcode.
        input.byte()?;
        libraries.push(input.string()?);
    }
    Ok(libraries)
}

/// Whether a converted payload is a hash that disappears if all its fields expire.
pub fn has_expiring_fields(payload: &[u8]) -> bool {
    payload.first() == Some(&EXPIRING_HASH)
}

fn cannot_convert(description: &str) -> RdbError {
    RdbError::Unsupported(format!("the value is {description}, which Valkey cannot load"))
}

/// Converts the payload of a `RESTORE` that another server has accepted.
///
/// # Errors
/// If Valkey has no such type, or the value is damaged.
pub fn convert_payload(foreign: &[u8]) -> Result<Vec<u8>> {
    let (value, [low, high, ..]) = foreign.split_last_chunk::<FOOTER_BYTES>().ok_or(RdbError::Truncated)?;
    let type_number = *value.first().ok_or(RdbError::Truncated)?;
    let kind = ValueType::of(type_number, u16::from_le_bytes([*low, *high])).map_err(cannot_convert)?;
    let mut payload = value.to_vec();
    finish_payload(&mut payload, kind)?;
    Ok(payload)
}

/// If a converted payload needs a newer Valkey than the oldest supported release, returns a description
/// of its type and the minimum version.
pub fn first_release_with(payload: &[u8]) -> Option<(&'static str, Version)> {
    match *payload.first()? {
        EXPIRING_HASH => Some(("a hash with expiring fields", Version::FIRST_WITH_FIELD_EXPIRY)),
        PATH_HASH => Some(("a path hash", Version::new(9, 2, 0))),
        _ => None,
    }
}

/// Whether a converted payload is an empty collection. Redis before 7.0 could save such keys. Servers
/// skip them when loading a file, but `RESTORE` rejects them.
pub fn is_empty_collection(payload: &[u8]) -> bool {
    matches!(
        payload,
        // The second byte is a zero element count, or the size of an empty zipmap, intset, ziplist or
        // listpack.
        [1..=5 | 14 | 18, 0, ..] | [9, 2, ..] | [11, 8, ..] | [10 | 12 | 13, 11, ..] | [16 | 17 | 20, 7, ..]
    )
}
