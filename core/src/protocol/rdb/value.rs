//! Where each type of value ends (`rdbSaveObject` of Valkey 9.2).

use std::io::{BufRead, Write};

use super::error::{RdbError, Result};
use super::input::Input;

/// The type of all values of modules. The id of the module's own type follows the key.
pub(super) const MODULE: u8 = 7;
/// The type of a hash with expiring fields. Redis uses this number and the next for other types.
pub(super) const EXPIRING_HASH: u8 = 22;
/// The type of a path hash: paths, each with its own fields and values.
const PATH_HASH: u8 = 23;

/// Whether [`skip_value`] knows this type. 6 was that of modules before Redis 4.0, and 8 is unused.
pub(super) fn is_known(kind: u8) -> bool {
    matches!(kind, 0..=5 | 7 | 9..=PATH_HASH)
}

/// Passes over a value; for that of a module, over what follows its id.
pub(super) fn skip_value<R: BufRead, W: Write>(input: &mut Input<R, W>, kind: u8) -> Result<()> {
    match kind {
        // A string, or a small collection that is packed into one.
        0 | 9..=13 | 16 | 17 | 20 => input.skip_string(),
        // A list or a set.
        1 | 2 | 14 => skip_items(input, Input::skip_string),
        // A sorted set with scores as text; the lengths from 253 on stand for NaN and infinity.
        3 => skip_items(input, |input| {
            input.skip_string()?;
            let length = input.byte()?;
            input.skip(if length < 253 { length.into() } else { 0 })
        }),
        // A hash.
        4 => skip_items(input, |input| input.skip_strings(2)),
        // A sorted set.
        5 => skip_items(input, |input| input.skip_string().and_then(|()| input.skip(8))),
        MODULE => skip_module_values(input).map(drop),
        15 | 19 | 21 => skip_stream(input, kind),
        // A list of plain and packed nodes.
        18 => skip_items(input, |input| input.length().and_then(|_| input.skip_string())),
        EXPIRING_HASH => skip_items(input, |input| input.skip_strings(2).and_then(|()| input.skip(8))),
        PATH_HASH => skip_items(input, |input| {
            input.skip_string()?;
            skip_items(input, |input| input.skip_strings(2))
        }),
        _ => Err(RdbError::Damaged("a value has an unknown type")),
    }
}

/// Passes over a count and that many items. Each item has at least one byte, so that a count beyond
/// the stream ends with the stream.
fn skip_items<R: BufRead, W: Write>(
    input: &mut Input<R, W>,
    skip_item: impl Fn(&mut Input<R, W>) -> Result<()>,
) -> Result<()> {
    (0..input.length()?).try_for_each(|_| skip_item(input))
}

/// Returns the name in the id of a module's type: nine characters of 6 bits, before 10 bits of its
/// version.
pub(super) fn module_type_name(id: u64) -> String {
    let alphabet = ('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['-', '_']);
    let character = |place: u32| alphabet.clone().nth((id >> (58 - 6 * place) & 63) as usize);
    (0..9).filter_map(character).collect()
}

/// Passes over what a module has written, and returns the number of these values. Each of them says
/// what it is.
pub(super) fn skip_module_values<R: BufRead, W: Write>(input: &mut Input<R, W>) -> Result<u64> {
    let mut count = 0;
    loop {
        match input.length()? {
            0 => return Ok(count),
            1 | 2 => input.skip_lengths(1)?,
            3 => input.skip(4)?,
            4 => input.skip(8)?,
            5 => input.skip_string()?,
            _ => return Err(RdbError::Damaged("a module has written an unknown kind of value")),
        }
        count += 1;
    }
}

/// Passes over the entries of a stream, its counters, and its groups with their pending entries and
/// consumers. Type 19 has more counters than 15, and 21 one more time for each consumer.
fn skip_stream<R: BufRead, W: Write>(input: &mut Input<R, W>, kind: u8) -> Result<()> {
    const ID: u64 = 16;
    const TIME: u64 = 8;
    skip_items(input, |input| input.skip_strings(2))?;
    input.skip_lengths(if kind >= 19 { 8 } else { 3 })?;
    skip_items(input, |input| {
        input.skip_string()?;
        input.skip_lengths(if kind >= 19 { 3 } else { 2 })?;
        skip_items(input, |input| input.skip(ID + TIME).and_then(|()| input.skip_lengths(1)))?;
        skip_items(input, |input| {
            input.skip_string()?;
            input.skip(if kind >= 21 { 2 * TIME } else { TIME })?;
            skip_items(input, |input| input.skip(ID))
        })
    })
}
