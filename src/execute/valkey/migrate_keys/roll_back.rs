//! Rolls partially migrated slots back to their source. See docs/contribute/design/slot-migration.md.
//!
//! While a slot is open (`MIGRATING` or `IMPORTING`), the source rejects writes to migrated keys, so it cannot
//! restore them. Once the slot is closed, the source would return nil for keys that are not restored yet. The
//! source therefore closes the slot and restores all the keys in one uninterrupted pipeline.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::{ok, try_join_all};

use super::{MigrationPath, WORK_TIME_LIMIT};
use crate::execute::valkey::outcome::{NodeResult, StepError, refusal_error, stale_error};
use crate::execute::valkey::{CommandTimeouts, Target, ValkeyExecutor};
use crate::model::Slots;
use crate::model::valkey_config::MAXMEMORY;
use crate::valkey::commands::{self, Key, SlotState};
use crate::valkey::connection::{Connection, byte_args};
use crate::valkey::held_burst::run_atomically;
use crate::valkey::pause;
use crate::valkey::protocol::client_list::client_field;
use crate::valkey::protocol::error::ValkeyError;

/// Permissions that the operator's user has only during a rollback.
const ROLLBACK_PERMISSIONS: [&str; 6] =
    ["asking", "watch", "dump", "pexpiretime", "unlink", "client|no-evict"];

/// Maximum number of keys to roll back per slot. The source is blocked while it restores them.
const MAX_KEYS: usize = 100_000;

/// Number of keys read per connection. The cost of `WATCH` is quadratic in the number of watched keys.
const KEYS_PER_READER: usize = 2000;

/// How long writes to the target stay paused unless the pause is renewed, in milliseconds.
const PAUSE_MS: u64 = 3000;

/// Reply timeout for a pipeline that contains all of a slot's keys.
const PIPELINE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for closing the slot on the target and checking its keys. If the operator stalls for longer, a
/// new leader may have reopened the slot, so the rollback fails.
const MAX_CLOSE_DURATION: Duration = Duration::from_secs(3);

/// A key that has moved to the target.
struct MovedKey {
    database: String,
    name: Key,
    /// Unix time in milliseconds; 0 if it does not expire.
    expires_at: String,
    /// The value, serialized by `DUMP`.
    payload: Vec<u8>,
}

impl ValkeyExecutor {
    /// Rolls back the given slots that are still open, until the step's time budget runs out.
    /// `max_bytes` limits the total size of each slot's keys.
    pub(in crate::execute::valkey) async fn roll_back_slots(
        &self,
        on: &Target,
        to: &Target,
        slots: &Slots,
        max_bytes: u64,
    ) -> NodeResult {
        let Some((path, remaining)) = self.migration_path(on, to, slots).await? else { return Ok(()) };
        // A fork guard also pauses and unpauses writes.
        if self.guards.suspend(&to.uid).await.is_some() {
            return Err(stale_error(to, "its writes are throttled for a fork"));
        }
        let start_time = Instant::now();
        self.set_rollback_permissions(&path, '+').await?;
        let mut result = Ok(());
        for slot in remaining.open.into_iter().take_while(|_| start_time.elapsed() < WORK_TIME_LIMIT) {
            result = result.and(self.roll_back_slot(&path, slot, max_bytes).await);
        }
        result.and(self.set_rollback_permissions(&path, '-').await)
    }

    /// Grants (`+`) or revokes (`-`) the rollback permissions on both nodes.
    async fn set_rollback_permissions(&self, path: &MigrationPath<'_>, sign: char) -> NodeResult {
        let user = self.access.user();
        let rules = ROLLBACK_PERMISSIONS.map(|permission| format!("{sign}{permission}"));
        for endpoint in [&path.on, &path.to] {
            let result =
                commands::acl_setuser(endpoint.node.as_ref(), user, &rules.each_ref().map(String::as_str))
                    .await;
            result.map_err(|e| refusal_error(endpoint.member, &e))?;
        }
        Ok(())
    }

    async fn roll_back_slot(&self, path: &MigrationPath<'_>, slot: u16, max_bytes: u64) -> NodeResult {
        let MigrationPath { on, to, .. } = path;
        // The slot may be open on only one of the two nodes.
        self.open_slots(path, &[slot]).await?;
        let key_count = count_keys(path, slot, max_bytes).await?;
        let readers = (0..=key_count / KEYS_PER_READER).map(|_| self.bulk_connection(to.member));
        let (readers, writer) = (try_join_all(readers).await?, self.bulk_connection(on.member).await?);
        let copied_back = copy_keys_back(path, slot, readers, writer).await;
        if copied_back.is_err() {
            // Reopen the slot: it may be closed on the target, which may have the only copy of the
            // migrated keys.
            let unpaused =
                pause::lift_pause(to.node.as_ref()).await.map_err(|e| refusal_error(to.member, &e));
            self.open_slots(path, &[slot]).await.and(unpaused)?;
        }
        let keys = copied_back.map_err(|e| refusal_error(on.member, &e))?;
        let writer = self.bulk_connection(to.member).await?;
        delete_copies(path, slot, &keys, writer).await.map_err(|e| refusal_error(to.member, &e))
    }

    /// Opens a connection for large pipelines. It has a long timeout and is exempt from
    /// `maxmemory-clients` eviction.
    async fn bulk_connection(&self, member: &Target) -> Result<Box<dyn Connection>, StepError> {
        let limits =
            CommandTimeouts { reply: PIPELINE_TIMEOUT, long_reply: PIPELINE_TIMEOUT, ..self.access.limits };
        let node = self.dedicated_connection(member, limits).await?;
        node.call(&["CLIENT", "NO-EVICT", "on"]).await.map_err(|e| refusal_error(member, &e))?;
        Ok(node)
    }
}

/// Counts the keys on the target.
///
/// # Errors
/// Fails if the keys are too numerous or too large to restore in one pipeline.
async fn count_keys(path: &MigrationPath<'_>, slot: u16, max_bytes: u64) -> Result<usize, StepError> {
    let to = &path.to;
    let (node, to_step_error) = (to.node.as_ref(), |e| refusal_error(to.member, &e));
    let keys = list_slot_keys(node, slot).await.map_err(to_step_error)?;
    let mut bytes = 0;
    for chunk in keys.chunks(KEYS_PER_READER) {
        let size_queries = chunk.iter().flat_map(|(database, key)| {
            [
                byte_args(&["SELECT", database]),
                byte_args(&["ASKING"]),
                vec![b"MEMORY", b"USAGE", key.as_slice()],
            ]
        });
        let replies = node
            .call_many_bytes(&size_queries.chain([byte_args(&["SELECT", "0"])]).collect::<Vec<_>>())
            .await;
        for size in replies.into_iter().skip(2).step_by(3) {
            // A deleted key has no size.
            bytes += size.map_err(to_step_error)?.int().map_or(0, i64::unsigned_abs);
        }
    }
    if bytes <= max_bytes && keys.len() <= MAX_KEYS {
        return Ok(keys.len());
    }
    Err(StepError::Failed(format!(
        "slot {slot} stays open because {} already holds more than {max_bytes} bytes or {MAX_KEYS} keys \
         from it",
        to.member.pod
    )))
}

/// Copies the slot's keys from the target back to the source, and closes the slot on both. `readers`
/// are connected to the target, and `writer` to the source.
async fn copy_keys_back(
    path: &MigrationPath<'_>,
    slot: u16,
    readers: Vec<Box<dyn Connection>>,
    writer: Box<dyn Connection>,
) -> Result<Vec<MovedKey>, ValkeyError> {
    let (source, target) = (path.on.node.as_ref(), path.to.node.as_ref());
    check_accepts_writes(source).await?;
    let settings = commands::config_get(source, &[MAXMEMORY]).await?;
    let maxmemory = settings.get(MAXMEMORY).map_or("0", String::as_str);
    let keys = dump_and_watch(target, &readers, slot).await?;

    let slot_arg = slot.to_string();
    let close_command = byte_args(&["CLUSTER", "SETSLOT", &slot_arg, "STABLE"]);
    // Lift `maxmemory`, because clients may have used up the memory that the migration freed.
    let mut pipeline = vec![close_command.clone(), byte_args(&["CONFIG", "SET", MAXMEMORY, "0"])];
    for MovedKey { database, name, expires_at, payload } in &keys {
        pipeline.push(byte_args(&["SELECT", database]));
        pipeline.push(vec![b"RESTORE-ASKING", name, expires_at.as_bytes(), payload, b"ABSTTL"]);
    }
    // The second `SETSLOT` waits until the replicas have the keys.
    pipeline.extend([byte_args(&["CONFIG", "SET", MAXMEMORY, maxmemory]), close_command]);
    let keep_paused = || pause::pause_writes(target, PAUSE_MS);
    let closing = close_slot_on_target(path, slot, &readers, &keys);
    // The target stays paused while the source buffers the pipeline. Then the slot is closed on the target, and
    // only if that succeeds does the source run the pipeline.
    let mut replies = run_atomically(writer, source, pipeline, keep_paused, closing).await?;
    // Ignore the last `SETSLOT` reply: the source has all keys even if a replica timed out.
    replies.pop();
    for reply in replies {
        match reply {
            // An interrupted `MIGRATE` left the key on both nodes. Keep the source's copy, which is the
            // one that clients use.
            Err(ValkeyError::Server(text)) if text.starts_with("BUSYKEY") => {}
            reply => drop(reply?),
        }
    }
    Ok(keys)
}

/// Checks that the node accepts writes, so that restoring the keys does not fail after the slot is
/// closed.
async fn check_accepts_writes(node: &dyn Connection) -> Result<(), ValkeyError> {
    // `MIGRATE` without keys is a no-op that counts as a write.
    node.call(&["MIGRATE", "0", "0", "", "0", "0", "KEYS"]).await?;
    if commands::cluster_info(node).await?.ok {
        return Ok(());
    }
    Err(ValkeyError::Server("it reports the cluster as down".to_owned()))
}

/// Pauses writes on the target, then dumps and watches the slot's keys. Valkey marks a reader's
/// connection as dirty if a watched key changes afterwards.
async fn dump_and_watch(
    target: &dyn Connection,
    readers: &[Box<dyn Connection>],
    slot: u16,
) -> Result<Vec<MovedKey>, ValkeyError> {
    pause::pause_writes(target, PAUSE_MS).await?;
    let (keys, mut moved) = (list_slot_keys(target, slot).await?, Vec::new());
    for (reader, chunk) in readers.iter().zip(keys.chunks(keys.len().div_ceil(readers.len()).max(1))) {
        pause::pause_writes(target, PAUSE_MS).await?;
        let mut pipeline = Vec::new();
        for (database, key) in chunk {
            pipeline.push(byte_args(&["SELECT", database]));
            for command in ["WATCH", "PEXPIRETIME", "DUMP"] {
                pipeline.extend([byte_args(&["ASKING"]), vec![command.as_bytes(), key]]);
            }
        }
        pipeline.push(byte_args(&["SELECT", "0"]));
        let replies: Vec<_> =
            reader.call_many_bytes(&pipeline).await.into_iter().collect::<Result<_, _>>()?;
        // Each key has seven replies: `SELECT`, then `WATCH`, `PEXPIRETIME` and `DUMP`, each after an `ASKING`.
        for ((database, name), [_, _, _, _, expiry, _, dump]) in
            chunk.iter().cloned().zip(replies.as_chunks().0)
        {
            // A key that has expired has no value.
            let Ok(payload) = dump.bytes() else { continue };
            moved.push(MovedKey { database, name, expires_at: expiry.int()?.max(0).to_string(), payload });
        }
    }
    Ok(moved)
}

/// Closes the slot on the target, and checks that its contents still match `keys`.
async fn close_slot_on_target(
    path: &MigrationPath<'_>,
    slot: u16,
    readers: &[Box<dyn Connection>],
    keys: &[MovedKey],
) -> Result<(), ValkeyError> {
    let (target, slot_arg, start_time) = (path.to.node.as_ref(), slot.to_string(), Instant::now());
    // `SETSLOT` would run only after the paused clients' writes. `DELSLOTS` takes effect during the pause, so
    // the node rejects the waiting writes to this slot once it is unpaused.
    let reject_writers = [vec!["CLUSTER", "DELSLOTS", &slot_arg], vec!["CLIENT", "UNPAUSE"]];
    target.call_many(&reject_writers).await.pop().ok_or(ValkeyError::Reset)??;
    let closed = commands::set_slots(target, &[slot], SlotState::Stable).await;
    closed.and(commands::set_slots(target, &[slot], SlotState::Node(&path.on.member.node)).await)?;

    let dumped_keys: BTreeSet<_> = keys.iter().map(|key| (&key.database, &key.name)).collect();
    let has_new_keys = list_slot_keys(target, slot)
        .await?
        .iter()
        .any(|(database, key)| !dumped_keys.contains(&(database, key)));
    let modified_per_reader =
        try_join_all(readers.iter().map(|reader| has_modified_keys(reader.as_ref()))).await?;
    if has_new_keys || modified_per_reader.contains(&true) {
        return Err(ValkeyError::Server(format!("the keys in slot {slot} changed while being read")));
    }
    if start_time.elapsed() >= MAX_CLOSE_DURATION {
        return Err(ValkeyError::Server(format!("closing slot {slot} took too long")));
    }
    Ok(())
}

/// Whether any key watched by this connection has changed, which `CLIENT LIST` shows as the flag `d` (dirty).
async fn has_modified_keys(reader: &dyn Connection) -> Result<bool, ValkeyError> {
    let id = commands::client_id(reader).await?;
    let line = commands::client_line(reader, &id).await?;
    Ok(client_field(&line, "flags=").is_none_or(|flags| flags.contains('d')))
}

/// Deletes the rolled-back keys from the target. This briefly reopens the slot, because the target
/// rejects the deletions otherwise.
async fn delete_copies(
    MigrationPath { on, to, .. }: &MigrationPath<'_>,
    slot: u16,
    keys: &[MovedKey],
    writer: Box<dyn Connection>,
) -> Result<(), ValkeyError> {
    let slot_arg = slot.to_string();
    let mut pipeline =
        vec![byte_args(&["CLUSTER", "SETSLOT", &slot_arg, "IMPORTING", on.member.node.as_str()])];
    for MovedKey { database, name, .. } in keys {
        pipeline.extend([byte_args(&["SELECT", database]), byte_args(&["ASKING"]), vec![b"UNLINK", name]]);
    }
    pipeline.push(byte_args(&["CLUSTER", "SETSLOT", &slot_arg, "STABLE"]));
    let replies = run_atomically(writer, to.node.as_ref(), pipeline, || ok(()), ok(())).await?;
    replies.into_iter().try_for_each(|reply| reply.map(drop))
}

/// Lists a slot's keys with their databases. Lists one key beyond [`MAX_KEYS`] per database, so that
/// callers can detect an oversized slot.
async fn list_slot_keys(node: &dyn Connection, slot: u16) -> Result<Vec<(String, Key)>, ValkeyError> {
    let mut keys = Vec::new();
    for (database, listed) in commands::keys_in_all_databases(node, &[slot], MAX_KEYS + 1).await? {
        keys.extend(listed.into_iter().flatten().map(|key| (database.to_string(), key)));
    }
    Ok(keys)
}
