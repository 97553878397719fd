//! Migrates slots key by key. This is used when a node predates Valkey 9.0 and its atomic slot migration, or
//! when that would be unsafe (see `must_migrate_by_key` in the planner).
//!
//! A migration left unfinished by an earlier pass or operator process is completed, unless it has stalled and
//! is [rolled back](roll_back). No data is lost, even after an intervening crash or failover (measured with
//! Valkey 8.0.1 and 9.1.2).
//!
//! Each call of `migrate_by_key` runs for a limited time and leaves the rest to the next pass. It is
//! *interrupted* as soon as the operator loses its connection to a member, so that the next pass can check for
//! dead nodes.
//!
//! Slots are opened and closed in groups, so that their `CLUSTER SETSLOT` commands wait for the replicas concurrently.

mod batches;
mod lanes;
mod preflight;
mod roll_back;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::guard::Checked;
use super::outcome::{NodeResult, StepError, refusal_error, stale_error};
use super::{CommandTimeouts, ConnectOptions, Target, ValkeyExecutor, guard};
use crate::model::Slots;
use crate::model::node_timeout::NODE_TIMEOUT_MS;
use crate::model::valkey_config::CLIENT_MEMORY;
use crate::valkey::Interrupt;
use crate::valkey::commands::{self, Key, SlotState};
use crate::valkey::connection::Connection;
use crate::valkey::protocol::error::ValkeyError;

/// How long one call keeps opening additional slots.
const OPEN_TIME_LIMIT: Duration = Duration::from_millis(400);

/// How long one call keeps working on its open slots. The rest stay open until the next pass.
const WORK_TIME_LIMIT: Duration = Duration::from_millis(600);

/// How often to check for an interrupt, which means that the connection to a member was lost.
const INTERRUPT_POLL: Duration = Duration::from_millis(10);

/// Grace period for in-flight commands after an interrupt. A command that waits for the lost member
/// would take seconds.
const INTERRUPT_GRACE: Duration = Duration::from_millis(50);

/// How long measured key sizes stay valid, since clients may grow a key at any time.
const SIZES_MAX_AGE: Duration = Duration::from_millis(50);

/// The timeout for a burst (one pipeline of `MIGRATE` commands). It is shorter than the connection
/// timeout, so that the replies arrive in time.
const BURST_TIMEOUT: Duration = Duration::from_secs(4);

/// The expected transfer rate for one large key, in bytes per second. Both nodes are blocked during the
/// transfer. Measured with Valkey 8.1.1 and incompressible lists: 38 MB/s on a machine loaded to four times
/// its capacity, and at least 53 MB/s elsewhere.
const BYTES_PER_SECOND: u64 = 32 << 20;

/// The setting that says how long other nodes wait for a node before they suspect it.
const NODE_TIMEOUT: &str = "cluster-node-timeout";

/// Maximum length of a key name in a message, in bytes.
const MAX_SHOWN_KEY_BYTES: usize = 64;

/// The time budget of one call.
struct TimeBudget {
    start_time: Instant,
    interrupt: Interrupt,
    /// Held while a large key moves, so that an interrupt cannot end the call. The transfer blocks both
    /// nodes, which makes them look lost. Ending the call would let the next pass restore the target's
    /// client memory limit, which would abort the transfer.
    large_key_lock: tokio::sync::Mutex<()>,
}

impl TimeBudget {
    fn is_within(&self, time_limit: Duration) -> bool {
        self.start_time.elapsed() < time_limit && !(self.interrupt)()
    }

    /// Completes when the call should be abandoned: after an interrupt, once the grace period has passed and no
    /// large key is in transit.
    async fn wait_until_abandoned(&self) {
        while !(self.interrupt)() {
            sleep(INTERRUPT_POLL).await;
        }
        sleep(INTERRUPT_GRACE).await;
        drop(self.large_key_lock.lock().await);
    }
}

/// The source (`on`) and target (`to`) of a migration.
struct MigrationPath<'a> {
    on: MigrationEndpoint<'a>,
    to: MigrationEndpoint<'a>,
    /// The number of connections per node for `CLUSTER SETSLOT`. Each slot needs its own, so this is also the
    /// maximum number of slots in a group.
    lanes: usize,
    /// The mean memory usage of a key on the source, including its value, in bytes.
    key_bytes: u64,
}

/// A node, this pass's connection to it, and its state at the start of the step.
struct MigrationEndpoint<'a> {
    member: &'a Target,
    node: Arc<dyn Connection>,
    facts: guard::NodeFacts,
}

/// The slots of a step that the source still owns.
struct RemainingSlots {
    /// Slots that are open on either node, so their keys may be on both.
    open: Vec<u16>,
    /// Slots whose migration has not started.
    closed: Vec<u16>,
}

impl ValkeyExecutor {
    /// Migrates slots until time runs out. Abandoned work is left in the same state as after an operator
    /// crash.
    pub(super) async fn migrate_by_key(&self, on: &Target, to: &Target, slots: &Slots) -> NodeResult {
        let interrupt = Arc::clone(&self.interrupt);
        let budget = TimeBudget {
            start_time: Instant::now(),
            interrupt,
            large_key_lock: tokio::sync::Mutex::default(),
        };
        tokio::select! {
            biased;
            done = Box::pin(self.migrate_groups(on, to, slots, &budget)) => done,
            () = budget.wait_until_abandoned() => Err(stale_error(on, "a member was lost while its slots were migrating")),
        }
    }

    /// Reads both nodes, and returns them with the slots that the source still owns; `None` if all
    /// have moved.
    async fn migration_path<'a>(
        &self,
        on: &'a Target,
        to: &'a Target,
        slots: &Slots,
    ) -> Result<Option<(MigrationPath<'a>, RemainingSlots)>, StepError> {
        let (node, source) = self.facts(on).await?;
        let (target_node, target) = self.facts(to).await?;
        let Checked::Proceed(slots) =
            guard::check_migrate_by_key(&source, &target, slots).map_err(|why| stale_error(on, &why))?
        else {
            return Ok(None);
        };
        let (open, closed) = slots.iter().partition(|&slot| is_open(&source, slot) || is_open(&target, slot));
        let memory_info =
            commands::info(node.as_ref(), &["memory"]).await.map_err(|e| refusal_error(on, &e))?;
        let path = MigrationPath {
            lanes: lanes::lanes_per_node(source.others.len() + 1),
            key_bytes: memory_info.count("used_memory_dataset") / source.keys.max(1),
            on: MigrationEndpoint { member: on, node, facts: source },
            to: MigrationEndpoint { member: to, node: target_node, facts: target },
        };
        Ok(Some((path, RemainingSlots { open, closed })))
    }

    /// Finishes the open slots, and then opens one group after another.
    async fn migrate_groups(
        &self,
        on: &Target,
        to: &Target,
        slots: &Slots,
        budget: &TimeBudget,
    ) -> NodeResult {
        let Some((path, remaining)) = self.migration_path(on, to, slots).await? else { return Ok(()) };
        self.copy_all_libraries(to, path.to.node.as_ref(), &path.to.facts, on, path.on.node.as_ref()).await?;
        let RemainingSlots { mut open, mut closed } = remaining;
        // Reopen the slots even if both primaries have them open. A replica of the target may have closed them
        // when the source failed over (Valkey 8.1.1). That replica cannot take over from the target until the
        // slots are open on it again.
        for group in open.chunks(path.lanes) {
            self.open_slots(&path, group).await?;
        }
        let mut has_advanced = !open.is_empty();
        while !open.is_empty() && budget.is_within(WORK_TIME_LIMIT) {
            let group = path.take_group(&mut open).await?;
            self.move_and_close(&path, group, budget).await?;
        }
        let max_blocking_time = path.shortest_node_timeout().await?.min(self.large_key_limit);
        let mut blocked_reason = None;
        while !closed.is_empty() && budget.is_within(OPEN_TIME_LIMIT) {
            let group = path.take_group(&mut closed).await?;
            let movable = path.movable_slots(&group, max_blocking_time).await?;
            blocked_reason = blocked_reason.or(movable.blocked_reason);
            if !movable.slots.is_empty() {
                self.open_slots(&path, &movable.slots).await?;
                self.move_and_close(&path, movable.slots, budget).await?;
                has_advanced = true;
            }
        }
        // Only report a slot that cannot be migrated if no other slot was worked on, because a failed step
        // would delay the other slots.
        blocked_reason.filter(|_| !has_advanced).map_or(Ok(()), |why| Err(StepError::Failed(why)))
    }

    /// Opens the slots on the target first, then on the source. From then on the source redirects
    /// clients to the target, which must expect them.
    async fn open_slots(
        &self,
        MigrationPath { on, to, .. }: &MigrationPath<'_>,
        slots: &[u16],
    ) -> NodeResult {
        let importing =
            self.set_slots_concurrently(to.member, slots, SlotState::Importing(&on.member.node)).await?;
        importing.map_err(|e| refusal_error(to.member, &e))?;
        let migrating =
            self.set_slots_concurrently(on.member, slots, SlotState::Migrating(&to.member.node)).await?;
        migrating.map_err(|e| refusal_error(on.member, &e))
    }

    /// Assigns the slots on the target first, which claims them with new epochs, then on the
    /// source. If the target fails before it claims them, the source still owns them.
    async fn close_slots(
        &self,
        MigrationPath { on, to, .. }: &MigrationPath<'_>,
        slots: &[u16],
    ) -> NodeResult {
        let owner = SlotState::Node(&to.member.node);
        self.set_slots_concurrently(to.member, slots, owner)
            .await?
            .map_err(|e| refusal_error(to.member, &e))?;
        match self.set_slots_concurrently(on.member, slots, owner).await? {
            // The source has learned the new owner over the cluster bus already.
            Err(ValkeyError::Server(_)) => Ok(()),
            other => other.map_err(|e| refusal_error(on.member, &e)),
        }
    }

    /// Sends the keys of open slots, and closes each slot when it is empty.
    async fn move_and_close(
        &self,
        path: &MigrationPath<'_>,
        mut open: Vec<u16>,
        budget: &TimeBudget,
    ) -> NodeResult {
        while budget.is_within(WORK_TIME_LIMIT) {
            let RemainingKeys { empty, database, keys } = path.remaining_keys(&open).await?;
            if !empty.is_empty() {
                self.close_slots(path, &empty).await?;
            }
            if keys.is_empty() {
                return Ok(());
            }
            self.send(path, database, keys, budget).await?;
            open.retain(|slot| !empty.contains(slot));
        }
        Ok(())
    }

    /// Sends these keys, which are grouped by slot. Measures a chunk of keys, sends it in bursts, and continues
    /// with the next chunk. Keys that are too large for a burst are skipped. If that leaves nothing to send,
    /// one large key is sent on its own.
    async fn send(
        &self,
        path: &MigrationPath<'_>,
        database: u32,
        slots: Vec<Vec<Key>>,
        budget: &TimeBudget,
    ) -> NodeResult {
        let MigrationPath { on: MigrationEndpoint { member, node, .. }, to, .. } = path;
        let (mut has_sent, mut large_key_candidate) = (false, None);
        for chunk in batches::into_chunks(slots) {
            let keys: Vec<&Key> = chunk.iter().flatten().collect();
            let sizes = commands::memory_usage(node.as_ref(), database, &keys).await;
            let (sizes, measured_at) = (sizes.map_err(|e| refusal_error(member, &e))?, Instant::now());
            large_key_candidate = keys.first().map(|key| (*key).clone()).zip(sizes.first().copied());
            for burst in batches::into_bursts(chunk, &sizes) {
                let result =
                    self.migrate_keys(node.as_ref(), database, &burst, BURST_TIMEOUT, to.member).await;
                result.map_err(|e| refusal_error(member, &e))?;
                has_sent = true;
                if !budget.is_within(WORK_TIME_LIMIT) {
                    return Ok(());
                }
                if measured_at.elapsed() >= SIZES_MAX_AGE {
                    break;
                }
            }
        }
        let Some((key, bytes)) = large_key_candidate.filter(|_| !has_sent) else { return Ok(()) };
        let _uninterrupted = budget.large_key_lock.lock().await;
        self.send_large_key(path, database, &key, bytes).await
    }

    /// Sends one large key, which blocks both nodes until it has arrived. The transfer must finish within
    /// `cluster-node-timeout`. Otherwise a blocked node is marked as failed, and its replica takes over with
    /// the key's old value (measured with Valkey 8.1.1).
    async fn send_large_key(
        &self,
        path: &MigrationPath<'_>,
        database: u32,
        key: &[u8],
        bytes: u64,
    ) -> NodeResult {
        let MigrationPath { on, to, .. } = path;
        let blocking_time = transfer_time(bytes);
        let shortest_timeout = path.shortest_node_timeout().await?;
        let max_blocking_time = shortest_timeout.min(self.large_key_limit);
        if blocking_time > max_blocking_time {
            return Err(StepError::Failed(key_too_large_message(
                on.member,
                key,
                bytes,
                blocking_time,
                max_blocking_time,
            )));
        }
        // Lift the client memory limit, because the target receives the key in a client buffer and
        // would evict that client. The next pass restores the limit.
        let unlimited = [(CLIENT_MEMORY.to_owned(), "0".to_owned())].into();
        commands::config_set(to.node.as_ref(), &unlimited).await.map_err(|e| refusal_error(to.member, &e))?;
        let time_limit = shortest_timeout.max(BURST_TIMEOUT);
        let limits =
            CommandTimeouts { long_reply: time_limit + Duration::from_secs(1), ..self.access.limits };
        let connection = self.dedicated_connection(on.member, limits).await?;
        let result = self
            .migrate_keys(connection.as_ref(), database, &[vec![key.to_vec()]], time_limit, to.member)
            .await;
        result.map_err(|e| refusal_error(on.member, &e))
    }

    /// Opens a dedicated connection with its own timeouts.
    async fn dedicated_connection(
        &self,
        member: &Target,
        limits: CommandTimeouts,
    ) -> Result<Box<dyn Connection>, StepError> {
        let access = ConnectOptions { limits, ..self.access.clone() };
        let addr = SocketAddr::new(member.ip, self.ports.client);
        self.connector.connect(addr, &access).await.map_err(|e| refusal_error(member, &e))
    }

    /// Runs `MIGRATE` for these keys, with the password that the target accepts.
    async fn migrate_keys(
        &self,
        node: &dyn Connection,
        database: u32,
        slots: &[Vec<Key>],
        time_limit: Duration,
        to: &Target,
    ) -> Result<(), ValkeyError> {
        let (host, port) = (to.ip.to_string(), self.ports.client.to_string());
        let user = self.access.user();
        let password = self.access.password.as_deref().unwrap_or_default();
        let result =
            commands::migrate_keys(node, (&host, &port), (user, password), time_limit, (database, slots))
                .await;
        match (&result, &self.access.former) {
            // The target does not have the new password yet; no key was moved.
            (Err(ValkeyError::Server(text)), Some(former)) if text.contains("WRONGPASS") => {
                commands::migrate_keys(node, (&host, &port), (user, former), time_limit, (database, slots))
                    .await
            }
            _ => result,
        }
    }
}

/// The keys that open slots still hold.
struct RemainingKeys {
    /// Slots without a key in any database.
    empty: Vec<u16>,
    /// The database of `keys`.
    database: u32,
    /// A batch of keys from each non-empty slot.
    keys: Vec<Vec<Key>>,
}

impl MigrationPath<'_> {
    /// Returns how long both nodes can be blocked before one of them is suspected.
    async fn shortest_node_timeout(&self) -> Result<Duration, StepError> {
        let mut shortest = Duration::MAX;
        for endpoint in [&self.on, &self.to] {
            let timeout = node_timeout(endpoint.node.as_ref()).await;
            shortest = shortest.min(timeout.map_err(|e| refusal_error(endpoint.member, &e))?);
        }
        Ok(shortest)
    }

    /// Removes and returns as many leading slots as may be open at the same time.
    async fn take_group(&self, slots: &mut Vec<u16>) -> Result<Vec<u16>, StepError> {
        let candidates = slots.get(..self.lanes).unwrap_or(slots);
        let counts = commands::count_keys_in_slots(self.on.node.as_ref(), candidates).await;
        let counts = counts.map_err(|e| refusal_error(self.on.member, &e))?;
        let size = batches::group_size(&counts, self.key_bytes).min(slots.len());
        Ok(slots.drain(..size).collect())
    }

    /// Lists the remaining keys, one database at a time. The source accepts no new keys in an open
    /// slot, so an empty slot stays empty.
    async fn remaining_keys(&self, open: &[u16]) -> Result<RemainingKeys, StepError> {
        let keys_per_slot = batches::keys_to_list(open.len());
        let mut next_database = Some(0);
        while let Some(database) = next_database {
            let listed = commands::keys_in_slots(self.on.node.as_ref(), database, open, keys_per_slot).await;
            let listed = listed.map_err(|e| refusal_error(self.on.member, &e))?;
            if !listed.is_primary {
                return Err(stale_error(self.on.member, "it has become a replica"));
            }
            next_database = listed.databases.range(database + 1..).next().copied();
            let (empty, non_empty): (Vec<_>, Vec<_>) =
                open.iter().copied().zip(listed.keys).partition(|(_, keys)| keys.is_empty());
            if !non_empty.is_empty() {
                // Slots that are empty here may have keys in the databases that follow.
                let empty =
                    empty.into_iter().filter(|_| next_database.is_none()).map(|(slot, _)| slot).collect();
                return Ok(RemainingKeys {
                    empty,
                    database,
                    keys: non_empty.into_iter().map(|(_, keys)| keys).collect(),
                });
            }
        }
        Ok(RemainingKeys { empty: open.to_vec(), database: 0, keys: Vec::new() })
    }
}

/// Returns how long other nodes wait for this node before they suspect it.
async fn node_timeout(node: &dyn Connection) -> Result<Duration, ValkeyError> {
    let config = commands::config_get(node, &[NODE_TIMEOUT]).await?;
    let ms = config.get(NODE_TIMEOUT).and_then(|text| text.parse().ok());
    let invalid_reply = || ValkeyError::Protocol(format!("CONFIG GET {NODE_TIMEOUT} is {config:?}"));
    ms.map(Duration::from_millis).ok_or_else(invalid_reply)
}

/// Returns how long a key of this many bytes blocks both nodes.
fn transfer_time(bytes: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(1000) / BYTES_PER_SECOND)
}

fn key_too_large_message(
    on: &Target,
    key: &[u8],
    bytes: u64,
    blocking_time: Duration,
    max_blocking_time: Duration,
) -> String {
    let name = String::from_utf8_lossy(key.get(..MAX_SHOWN_KEY_BYTES).unwrap_or(key));
    format!(
        "{}: the key {name:?} is {bytes} bytes and cannot be migrated: moving it would block both nodes for \
         about {blocking_time:.1?}, which is longer than the allowed {max_blocking_time:.1?}. Set {NODE_TIMEOUT} to {} or \
         more in spec.config during the migration, make the key smaller, or use Valkey 9.0 or later with one \
         database, no modules and maxmemory-policy noeviction",
        on.pod,
        (blocking_time.as_millis() * 3 / 2).max(NODE_TIMEOUT_MS.into())
    )
}

fn is_open(facts: &guard::NodeFacts, slot: u16) -> bool {
    facts.own.open_slots.iter().any(|open| open.slot == slot)
}

#[cfg(test)]
mod tests;
