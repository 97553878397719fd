//! Replays a cross-slot command, which a cluster node would reject.
//!
//! The keys are copied into one slot, the command runs on the copies, and the results are copied back.
//! The time this takes is proportional to the size of the keys.

use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::protocol::writes::{Args, is_one_of};

use crate::error::Result;
use crate::load::Writer;
use crate::node::Value;

/// Name prefix for the temporary copies. They only exist while the cluster is closed to clients.
const COPY_PREFIX: &str = "{valkey-operator:import}:";

/// Runs a cross-slot command. `key_positions` holds the indexes of the keys in `args`.
pub(super) fn replay_across_slots(
    args: &[&[u8]],
    key_positions: &[usize],
    database: u64,
    writer: &mut Writer<'_>,
) -> Result<()> {
    let mut call = |key: &[u8], args: &[&[u8]]| writer.call(slot_of(key), database, args);
    if let Some((from, pop, to, push)) = as_list_move(args) {
        let Value::Text(element) = call(from, &[pop, from])? else { return Ok(()) };
        return call(to, &[push, to, &element]).map(drop);
    }
    let mut keys: Args<'_> = key_positions.iter().filter_map(|index| args.get(*index).copied()).collect();
    keys.sort_unstable();
    keys.dedup();
    let copies: Vec<Vec<u8>> = keys.iter().map(|key| [COPY_PREFIX.as_bytes(), key].concat()).collect();
    let mut renamed = args.to_vec();
    for (key, copy) in keys.iter().zip(&copies) {
        copy_key(key, copy, &mut call)?;
        for (index, arg) in renamed.iter_mut().enumerate() {
            if key_positions.contains(&index) && arg == key {
                *arg = copy;
            }
        }
    }
    call(COPY_PREFIX.as_bytes(), &renamed)
        .map_err(|error| error.map_message(|why| why.replace(COPY_PREFIX, "")))?;
    for (key, copy) in keys.iter().zip(&copies) {
        copy_key(copy, key, &mut call)?;
        call(copy, &[b"UNLINK", copy])?;
    }
    Ok(())
}

/// The source list, pop command, destination list and push command.
type ListMove<'a> = (&'a [u8], &'static [u8], &'a [u8], &'static [u8]);

/// Splits `RPOPLPUSH` and `LMOVE` into a pop and a push. Queues use these commands often, on lists that
/// are too long to copy.
fn as_list_move<'a>(args: &[&'a [u8]]) -> Option<ListMove<'a>> {
    match args {
        [name, from, to] if is_one_of(name, &["RPOPLPUSH"]) => Some((from, b"RPOP", to, b"LPUSH")),
        [name, from, to, from_side, to_side] if is_one_of(name, &["LMOVE"]) => {
            let pop = if is_one_of(from_side, &["LEFT"]) { b"LPOP" } else { b"RPOP" };
            let push = if is_one_of(to_side, &["LEFT"]) { b"LPUSH" } else { b"RPUSH" };
            Some((from, pop, to, push))
        }
        _ => None,
    }
}

/// Copies the value and expiry of `from` to `to`, or deletes `to` if `from` does not exist.
fn copy_key(from: &[u8], to: &[u8], call: &mut impl FnMut(&[u8], &[&[u8]]) -> Result<Value>) -> Result<()> {
    let Value::Text(payload) = call(from, &[b"DUMP", from])? else {
        return call(to, &[b"UNLINK", to]).map(drop);
    };
    let expiry = match call(from, &[b"PEXPIRETIME", from])? {
        Value::Number(ms) if ms > 0 => ms.to_string(),
        _ => "0".to_owned(),
    };
    call(to, &[b"RESTORE", to, expiry.as_bytes(), &payload, b"ABSTTL", b"REPLACE"]).map(drop)
}
