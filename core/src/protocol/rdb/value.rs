//! Skips over encoded values of each type (see `rdbSaveObject` in Valkey 9.2 and Redis 8.8). Streams have the
//! type numbers 15, 19, 21, 26 and 27, each of which adds fields to the previous one.

use std::io::{BufRead, Write};

use super::error::{RdbError, Result};
use super::input::Input;
use super::types::{EXPIRING_HASH, HASH, MODULE, PATH_HASH, ValueType};

/// The size of a stream entry ID, in bytes.
pub(super) const ENTRY_ID_BYTES: u64 = 16;
/// The size of a timestamp, in bytes.
const TIMESTAMP_BYTES: u64 = 8;

/// Skips a value. For a module value, the type ID must already have been read.
pub(super) fn skip_value<R: BufRead, W: Write>(input: &mut Input<R, W>, kind: ValueType) -> Result<()> {
    match kind {
        ValueType::Native(type_number) => skip_native(input, type_number),
        ValueType::Stream(type_number) => skip_stream(input, type_number),
        ValueType::RedisHash { is_packed, has_minimum } => {
            input.skip(if has_minimum { TIMESTAMP_BYTES } else { 0 })?;
            if is_packed {
                return input.skip_string();
            }
            skip_items(input, |input| input.skip_lengths(1).and_then(|()| input.skip_strings(2)))
        }
        ValueType::RedisArray => skip_array(input),
    }
}

fn skip_native<R: BufRead, W: Write>(input: &mut Input<R, W>, type_number: u8) -> Result<()> {
    match type_number {
        // A string, or a small collection encoded as a string.
        0 | 9..=13 | 16 | 17 | 20 => input.skip_string(),
        // A list or a set.
        1 | 2 | 14 => skip_items(input, Input::skip_string),
        // A sorted set with scores as text. Lengths of 253 and above encode NaN and infinity.
        3 => skip_items(input, |input| {
            input.skip_string()?;
            let length = input.byte()?;
            input.skip(if length < 253 { length.into() } else { 0 })
        }),
        HASH => skip_items(input, |input| input.skip_strings(2)),
        // A sorted set with binary scores.
        5 => skip_items(input, |input| input.skip_string().and_then(|()| input.skip(8))),
        MODULE => skip_module_values(input).map(drop),
        // A list of plain and packed nodes.
        18 => skip_items(input, |input| input.length().and_then(|_| input.skip_string())),
        EXPIRING_HASH => {
            skip_items(input, |input| input.skip_strings(2).and_then(|()| input.skip(TIMESTAMP_BYTES)))
        }
        PATH_HASH => skip_items(input, |input| {
            input.skip_string()?;
            skip_items(input, |input| input.skip_strings(2))
        }),
        _ => Err(RdbError::Damaged("a value has an unknown type")),
    }
}

/// Skips a count followed by that many items. Each item takes at least one byte, so a bogus count fails
/// at the end of the input.
pub(super) fn skip_items<R: BufRead, W: Write>(
    input: &mut Input<R, W>,
    skip_item: impl Fn(&mut Input<R, W>) -> Result<()>,
) -> Result<()> {
    (0..input.length()?).try_for_each(|_| skip_item(input))
}

/// Decodes the name from a module type ID, which consists of nine 6-bit characters and a 10-bit
/// version.
pub(super) fn module_type_name(id: u64) -> String {
    let alphabet = ('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['-', '_']);
    let character = |index: u32| alphabet.clone().nth((id >> (58 - 6 * index) & 63) as usize);
    (0..9).filter_map(character).collect()
}

/// Skips a module's sequence of tagged values, and returns how many there were.
pub(super) fn skip_module_values<R: BufRead, W: Write>(input: &mut Input<R, W>) -> Result<u64> {
    let mut count = 0;
    loop {
        match input.length()? {
            // The tags are: 0 end, 1 and 2 integers, 3 float, 4 double, 5 string.
            0 => return Ok(count),
            1 | 2 => input.skip_lengths(1)?,
            3 => input.skip(4)?,
            4 => input.skip(8)?,
            5 => input.skip_string()?,
            _ => return Err(RdbError::Damaged("a module wrote an unknown kind of value")),
        }
        count += 1;
    }
}

/// Skips a stream's entries, counters and consumer groups.
fn skip_stream<R: BufRead, W: Write>(input: &mut Input<R, W>, type_number: u8) -> Result<()> {
    skip_items(input, |input| input.skip_strings(2))?;
    input.skip_lengths(1 + counters_after_length(type_number))?;
    skip_items(input, |input| {
        skip_group_header(input, type_number)?;
        skip_items(input, |input| skip_consumer(input, type_number))?;
        if type_number >= 27 {
            // The pending entries that `XNACK` has released.
            skip_items(input, |input| input.skip(ENTRY_ID_BYTES))?;
        }
        Ok(())
    })?;
    if type_number >= 26 {
        // The idempotency state for `XADD … IDMP`: two limits, each producer's recent IDs, and two
        // counters.
        input.skip_lengths(2)?;
        skip_items(input, |input| {
            input.skip_string()?;
            skip_items(input, |input| input.skip_string().and_then(|()| input.skip_lengths(2)))
        })?;
        input.skip_lengths(2)?;
    }
    Ok(())
}

/// Returns how many length-encoded metadata fields, such as the halves of the last entry ID, follow a stream's
/// entry count.
pub(super) fn counters_after_length(type_number: u8) -> u64 {
    if type_number >= 19 { 7 } else { 2 }
}

/// Skips a consumer group's name, stream position and pending entries.
pub(super) fn skip_group_header<R: BufRead, W: Write>(
    input: &mut Input<R, W>,
    type_number: u8,
) -> Result<()> {
    input.skip_string()?;
    input.skip_lengths(if type_number >= 19 { 3 } else { 2 })?;
    skip_items(input, |input| {
        input.skip(ENTRY_ID_BYTES + TIMESTAMP_BYTES).and_then(|()| input.skip_lengths(1))
    })
}

/// Skips a consumer's name, timestamps and pending entry IDs.
pub(super) fn skip_consumer<R: BufRead, W: Write>(input: &mut Input<R, W>, type_number: u8) -> Result<()> {
    input.skip_string()?;
    input.skip(if type_number >= 21 { 2 * TIMESTAMP_BYTES } else { TIMESTAMP_BYTES })?;
    skip_items(input, |input| input.skip(ENTRY_ID_BYTES))
}

/// Skips an array's size, its optional cursor, and each index with its tagged element.
fn skip_array<R: BufRead, W: Write>(input: &mut Input<R, W>) -> Result<()> {
    let (count, has_cursor) = (input.length()?, input.length()? == 1);
    input.skip_lengths(has_cursor.into())?;
    for _ in 0..count {
        input.skip_lengths(1)?;
        match input.length()? {
            0 | 3 => input.skip_string()?,
            1 | 2 => input.skip(8)?,
            _ => return Err(RdbError::Damaged("an array has an unknown kind of element")),
        }
    }
    Ok(())
}
