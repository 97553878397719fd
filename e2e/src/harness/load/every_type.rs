//! Writes keys of every data type.

use anyhow::{Result, bail};
use ledger::resp::{Reply, key_slot};

use crate::harness::load::bulk_data::random_text;
use crate::harness::load::pipelines::{Command, Pipelines};

/// The number of keys of each type.
const KEYS_PER_TYPE: usize = 200;
/// Writes one key of each type. Its size argument determines whether Valkey uses compact or large encodings.
const WRITE_SCRIPT: &str = include_str!("every_type/write.lua");

/// Writes keys of every type to a standalone server or a cluster.
pub(crate) async fn write_every_type(pipelines: &mut Pipelines) -> Result<()> {
    for number in 0..KEYS_PER_TYPE {
        let (prefix, size) = (format!("typed:{{{number}}}"), if number % 20 == 0 { "700" } else { "5" });
        let write = Command { slot: key_slot(&prefix), argv: vec!["EVAL", WRITE_SCRIPT, "1", &prefix, size] };
        ensure_no_errors(&pipelines.send(&[write]).await?)?;
    }
    Ok(())
}

/// Appends `megabytes` elements of 1 MB each to the list `large`.
pub(crate) async fn write_large_key(pipelines: &mut Pipelines, megabytes: usize) -> Result<()> {
    for _ in 0..megabytes {
        let push = Command { slot: key_slot("large"), argv: vec!["RPUSH", "large", random_text(1_000_000)] };
        ensure_no_errors(&pipelines.send(&[push]).await?)?;
    }
    Ok(())
}

fn ensure_no_errors(replies: &[Reply]) -> Result<()> {
    replies.iter().find_map(Reply::error).map_or(Ok(()), |error| bail!("{error}"))
}
