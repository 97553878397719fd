//! Repairs the `entries-read` counters of stream consumer groups.
//!
//! Redis 7.0 replicates `XREADGROUP` only as `XCLAIM`, which does not advance the counter. After the
//! cutover, `XINFO GROUPS` would report the wrong `lag` to consumer autoscalers.

use std::collections::BTreeSet;

use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::protocol::writes::is_one_of;

use crate::error::Result;
use crate::load::{Writer, count_entries_after};
use crate::node::Value;

/// The database, stream and name of each group whose counter is behind.
#[derive(Default)]
pub(super) struct GroupCounters(BTreeSet<(u64, Vec<u8>, Vec<u8>)>);

impl GroupCounters {
    /// Remembers a group when the source replicates an `XREADGROUP` for it, which arrives as an `XCLAIM` whose
    /// `LASTID` is the claimed entry. Forgets the group on `XGROUP SETID` or `XGROUP DESTROY`, or when its stream
    /// is deleted. `name` is the uppercase command name.
    pub(super) fn record_command(&mut self, name: &[u8], args: &[&[u8]], database: u64) {
        match (name, args) {
            (b"XCLAIM", [_, key, group, _, _, id, .., option, last])
                if is_one_of(option, &["LASTID"]) && id == last =>
            {
                self.0.insert((database, key.to_vec(), group.to_vec()));
            }
            (b"XGROUP", [_, action, key, group, ..]) if is_one_of(action, &["SETID", "DESTROY"]) => {
                self.0.remove(&(database, key.to_vec(), group.to_vec()));
            }
            (b"DEL" | b"UNLINK", [_, keys @ ..]) if !self.0.is_empty() => {
                for key in keys {
                    let groups = (database, key.to_vec(), Vec::new())
                        ..(database, [key, &b"\0"[..]].concat(), Vec::new());
                    self.0.extract_if(groups, |_| true).for_each(drop);
                }
            }
            _ => {}
        }
    }

    /// Sets each counter to the stream's `entries-added` minus the group's unread entries.
    pub(super) fn repair_counters(self, writer: &mut Writer<'_>) -> Result<()> {
        for (database, key, group) in self.0 {
            let slot = slot_of(&key);
            if writer.call(slot, database, &[&b"TYPE"[..], &key])?.text() != "stream" {
                continue;
            }
            let stream = writer.call(slot, database, &[&b"XINFO"[..], b"STREAM", &key])?;
            let groups = writer.call(slot, database, &[&b"XINFO"[..], b"GROUPS", &key])?;
            let is_this_group =
                |other: &&Value| matches!(other.field("name"), Value::Text(name) if *name == group);
            let (Value::Number(entries_added), Some(group_info)) =
                (stream.field("entries-added"), groups.items().iter().find(is_this_group))
            else {
                continue;
            };
            let last_delivered = group_info.field("last-delivered-id").text();
            let entries_read = (entries_added
                - count_entries_after((slot, database), &key, last_delivered.clone(), writer)?)
            .to_string();
            let args = [
                &b"XGROUP"[..],
                b"SETID",
                &key,
                &group,
                last_delivered.as_bytes(),
                b"ENTRIESREAD",
                entries_read.as_bytes(),
            ];
            writer.send(slot, database, &args)?;
        }
        Ok(())
    }
}
