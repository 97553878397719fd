//! Operations on the entries of a Valkey stream (`XADD` and related commands) that take several commands to
//! perform.

use valkey_cluster_core::protocol::writes::{EntryDeletion, References};

use super::writer::Writer;
use crate::error::Result;
use crate::node::Value;

/// Counts a stream's entries after `id`.
pub(crate) fn count_entries_after(
    (slot, database): (u16, u64),
    key: &[u8],
    mut id: String,
    writer: &mut Writer<'_>,
) -> Result<i64> {
    let mut count = 0;
    loop {
        let after = format!("({id}");
        let page =
            writer.call(slot, database, &[b"XRANGE", key, after.as_bytes(), b"+", b"COUNT", b"500"])?;
        let Some(last) = page.items().last().and_then(|entry| entry.items().first()) else {
            return Ok(count);
        };
        id = last.text();
        count += i64::try_from(page.items().len()).unwrap_or_default();
    }
}

/// Emulates `XACKDEL` or `XDELEX` with commands that Valkey supports.
pub(super) fn delete_entries(
    (slot, database): (u16, u64),
    deletion: &EntryDeletion<'_>,
    writer: &mut Writer<'_>,
) -> Result<()> {
    let EntryDeletion { key, group, references, ids } = *deletion;
    let mut call = |args: &[&[u8]]| writer.call(slot, database, args);
    // `references` says how to treat the stream's consumer groups: ignore them (`Keep`), remove the entry from
    // their pending lists (`Delete`), or else keep the entry while a group has not read and acknowledged it.
    let groups = if references == References::Keep { Value::Nil } else { call(&[b"XINFO", b"GROUPS", key])? };
    for id in ids {
        if let Some(group) = group
            && call(&[b"XACK", key, group, id])? == Value::Number(0)
        {
            continue;
        }
        let mut is_needed = false;
        for group_info in groups.items() {
            let Value::Text(name) = group_info.field("name") else { continue };
            if references == References::Delete {
                call(&[b"XACK", key, name, id])?;
                continue;
            }
            let (time, sequence) = parse_id(&String::from_utf8_lossy(id));
            let is_unread = parse_id(&group_info.field("last-delivered-id").text()) < (time, sequence);
            let full_id = format!("{time}-{sequence}");
            let pending = call(&[b"XPENDING", key, name, full_id.as_bytes(), full_id.as_bytes(), b"1"])?;
            is_needed |= is_unread || !pending.items().is_empty();
        }
        if !is_needed {
            call(&[b"XDEL", key, id])?;
        }
    }
    Ok(())
}

/// Parses a stream ID into its time and sequence number. The sequence number defaults to 0.
fn parse_id(id: &str) -> (u64, u64) {
    let (time, sequence) = id.split_once('-').unwrap_or((id, "0"));
    (time.parse().unwrap_or(0), sequence.parse().unwrap_or(0))
}
