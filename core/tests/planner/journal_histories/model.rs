//! A model of a cluster with its journal, for random histories with lossy failovers, key-by-key migrations, slow
//! readers and Pod crashes.
//!
//! In this model, each slot holds a single counter key, and each command advances the replication offset by one.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use valkey_cluster_core::model::key_counts::KeyCounts;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::{
    BaseSnapshot, Bookmark, Capabilities, Chunk, Header, Indexer, Primary, Recorder, Routes, SegmentId,
    SlotRoute, Snapshot, Start,
};
use valkey_cluster_core::model::{Moment, NodeId, Slots, Version};

const SHARDS: usize = 3;
/// The slots with a counter.
const COUNTER_SLOTS: u16 = 6;

pub(super) type Counters = BTreeMap<u16, u64>;
/// A write to a slot's counter: the new value, or `None` for a deletion.
pub(super) type Command = (u16, Option<u64>);

#[derive(Default)]
pub(super) struct Shard {
    /// The current primary's replication ID.
    pub(super) id: String,
    /// The previous primary's replication ID, and the offset at which the last failover continued from it.
    pub(super) branch: Option<StreamPosition>,
    /// The primary's replication stream.
    pub(super) stream: Vec<Command>,
    /// The replica's offset in the stream.
    pub(super) replica_offset: usize,
    pub(super) epoch: u64,
    pub(super) slots: Slots,
    /// The replication ID of a former primary whose missing writes the operator has accepted as lost.
    pub(super) waived: Option<String>,
}

/// The journal Pod.
#[derive(Default)]
pub(super) struct Pod {
    pub(super) recorder: Recorder,
    /// The offset that the Pod has read up to, by replication ID.
    pub(super) read_offsets: BTreeMap<String, u64>,
    /// What the Pod has read but not yet stored in a segment.
    chunks: Vec<(Chunk, Vec<Command>)>,
}

/// A simulated cluster, with its journal Pod, the stored segments and the newest backup.
pub(super) struct History {
    random: StdRng,
    pub(super) now: Moment,
    pub(super) shards: Vec<Shard>,
    /// The slot that is being moved, its source and its target.
    migration: Option<(u16, usize, usize)>,
    pub(super) pod: Pod,
    segments: Vec<(Header, Vec<Vec<Command>>)>,
    /// The newest backup: its journal position, its snapshots, and each shard's counters.
    backup: Option<(BaseSnapshot, Vec<Snapshot>, Vec<Counters>)>,
    /// The highest confirmed value of each counter.
    pub(super) confirmed: Counters,
    /// The number of confirmed writes.
    pub(super) confirmations: usize,
}

fn apply(counters: &mut Counters, commands: &[Command]) {
    for (slot, value) in commands {
        match value {
            Some(value) => counters.insert(*slot, *value),
            None => counters.remove(slot),
        };
    }
}

pub(super) fn counters_after(commands: &[Command]) -> Counters {
    let mut counters = Counters::new();
    apply(&mut counters, commands);
    counters
}

fn key_counts(counters: &Counters) -> KeyCounts {
    (!counters.is_empty()).then_some((0, counters.len() as u64)).into_iter().collect()
}

pub(super) fn single_slot(slot: u16) -> Slots {
    [slot].into_iter().collect()
}

fn offset_to_index(offset: u64) -> usize {
    usize::try_from(offset).unwrap()
}

impl History {
    pub(super) fn new(seed: u64) -> Self {
        let mut shards: Vec<Shard> = (0..SHARDS)
            .map(|shard_index| Shard {
                id: format!("{shard_index}"),
                epoch: shard_index as u64,
                ..Shard::default()
            })
            .collect();
        shards[0].slots = Slots::all().minus(&single_slot(1));
        shards[1].slots = single_slot(1);
        Self {
            random: StdRng::seed_from_u64(seed),
            now: Moment(0),
            shards,
            migration: None,
            pod: Pod::default(),
            segments: Vec::new(),
            backup: None,
            confirmed: Counters::new(),
            confirmations: 0,
        }
    }

    fn owner_of(&self, slot: u16) -> usize {
        self.shards.iter().position(|shard| shard.slots.contains(slot)).unwrap()
    }

    fn write(&mut self) {
        let slot = self.random.random_range(0..COUNTER_SLOTS);
        let holder = match self.migration {
            Some((migrating, from, to))
                if migrating == slot && !counters_after(&self.shards[from].stream).contains_key(&slot) =>
            {
                to
            }
            _ => self.owner_of(slot),
        };
        let value = counters_after(&self.shards[holder].stream).get(&slot).map_or(1, |value| value + 1);
        self.shards[holder].stream.push((slot, Some(value)));
    }

    /// Advances a migration by one step: starts it, moves the slot's key, or finishes it.
    fn migrate(&mut self) {
        let Some((slot, from, to)) = self.migration else {
            let (slot, to) =
                (self.random.random_range(0..COUNTER_SLOTS), self.random.random_range(0..SHARDS));
            self.migration = Some((slot, self.owner_of(slot), to)).filter(|(_, from, to)| from != to);
            return;
        };
        if let Some(value) = counters_after(&self.shards[from].stream).get(&slot) {
            self.shards[to].stream.push((slot, Some(*value)));
            self.shards[from].stream.push((slot, None));
        } else {
            self.shards[from].slots = self.shards[from].slots.minus(&single_slot(slot));
            self.shards[to].slots = self.shards[to].slots.or(&single_slot(slot));
            self.shards[to].epoch = self.next_epoch();
            self.migration = None;
        }
        // Replicate both shards at once, so that a failover never loses a `MIGRATE` or `SETSLOT` in this model.
        for shard_index in [from, to] {
            self.shards[shard_index].replica_offset = self.shards[shard_index].stream.len();
        }
    }

    fn next_epoch(&self) -> u64 {
        self.shards.iter().map(|shard| shard.epoch).max().unwrap() + 1
    }

    pub(super) fn fail_over(&mut self, shard_index: usize) {
        let (epoch, shard) = (self.next_epoch(), &mut self.shards[shard_index]);
        let former = std::mem::replace(&mut shard.id, format!("{shard_index}.{epoch}"));
        shard.stream.truncate(shard.replica_offset);
        self.pod.read_offsets.remove(&former);
        self.pod.recorder.note_disconnected(&former, self.now);
        (shard.epoch, shard.branch) =
            (epoch, Some(StreamPosition { id: former, offset: shard.replica_offset as u64 }));
    }

    /// Returns what the journal Pod sees when it polls a shard's primary.
    pub(super) fn primary(&self, shard_index: usize) -> Primary {
        let (shard, node) =
            (&self.shards[shard_index], |shard_index: usize| NodeId::new(shard_index.to_string()));
        let outgoing = self
            .migration
            .filter(|migration| migration.1 == shard_index)
            .map(|(slot, _, to)| (node(to), single_slot(slot)));
        let incoming = self
            .migration
            .filter(|migration| migration.2 == shard_index)
            .map_or_default(|(slot, ..)| single_slot(slot));
        Primary {
            node: node(shard_index),
            version: Version::new(9, 1, 0),
            end: StreamPosition { id: shard.id.clone(), offset: shard.stream.len() as u64 },
            branch: shard.branch.clone(),
            backlog_from: Some((shard.stream.len() as u64).saturating_sub(12)),
            epoch: shard.epoch,
            slots: shard.slots.clone(),
            outgoing: outgoing.into_iter().collect(),
            keys: key_counts(&counters_after(&shard.stream)),
            capabilities: Capabilities::default(),
            incoming,
            maxmemory: 0,
            used_memory: 0,
            confirmable: shard.replica_offset as u64,
            waived: shard.waived.clone(),
        }
    }

    /// Observes the primaries one by one while the cluster keeps changing. Some do not respond.
    fn poll_primaries(&mut self) {
        let mut observed = Vec::new();
        let first = self.random.random_range(0..SHARDS);
        // A round for a waiting client covers only some primaries.
        let is_partial = self.pod.recorder.are_shards_independent() && self.random.random_bool(0.5);
        let count = if is_partial { self.random.random_range(1..SHARDS) } else { SHARDS };
        let skipped: Vec<String> =
            (count..SHARDS).map(|index| self.shards[(index + first) % SHARDS].id.clone()).collect();
        for shard_index in (0..count).map(|shard_index| (shard_index + first) % SHARDS) {
            observed.extend(self.random.random_bool(0.9).then(|| (shard_index, self.primary(shard_index))));
            self.advance_cluster();
        }
        let targets: BTreeSet<&NodeId> =
            observed.iter().flat_map(|(_, primary)| primary.outgoing.keys()).collect();
        // Poll the migration targets a second time, after their sources.
        let rechecked = (0..SHARDS)
            .map(|shard_index| self.primary(shard_index))
            .filter(|primary| targets.contains(&primary.node));
        let is_linked = |primary: &Primary| self.pod.read_offsets.contains_key(&primary.end.id);
        let rechecked: Vec<Primary> = rechecked.filter(is_linked).collect();
        let (linked, unlinked): (Vec<Primary>, _) =
            observed.into_iter().map(|(_, primary)| primary).partition(is_linked);
        self.pod.recorder.observe(&linked, &rechecked, self.now);
        self.pod.recorder.note_skipped(|id| skipped.iter().any(|skipped| skipped == id));
        for primary in unlinked {
            let from = self.pod.recorder.resume(&primary, self.now).unwrap();
            self.pod.read_offsets.insert(primary.end.id.clone(), from);
            self.pod.chunks.push((Chunk { id: primary.end.id, from, length: 0 }, Vec::new()));
        }
    }

    fn advance_cluster(&mut self) {
        match self.random.random_range(0..4) {
            0 => self.write(),
            1 => self.migrate(),
            _ => {}
        }
    }

    /// Lets the journal Pod read the rest of a shard's stream, if it is connected.
    pub(super) fn read(&mut self, shard_index: usize) {
        let shard = &self.shards[shard_index];
        let Some(read_offset) = self.pod.read_offsets.get_mut(&shard.id) else { return };
        let (from, end) =
            (std::mem::replace(read_offset, shard.stream.len() as u64), shard.stream.len() as u64);
        self.pod.recorder.note_read(&shard.id, (end, end), &[]);
        self.pod.chunks.push((
            Chunk { id: shard.id.clone(), from, length: end - from },
            shard.stream[offset_to_index(from)..].to_vec(),
        ));
    }

    pub(super) fn last_header(&self) -> &Header {
        &self.segments.last().unwrap().0
    }

    pub(super) fn store_segment(&mut self) {
        self.pod.recorder.set_base(self.backup.as_ref().map(|(base, ..)| base.clone()));
        let segment = SegmentId { run: String::new(), sequence: self.segments.len() as u64 };
        let (chunks, commands) = std::mem::take(&mut self.pod.chunks).into_iter().unzip();
        let bookmark = Bookmark { segment, at: self.now, ..Bookmark::default() };
        let (header, confirmations) = self.pod.recorder.close_segment(bookmark, chunks);
        self.segments.push((header, commands));
        for shard in &self.shards {
            let Some(offset) = confirmations.get(&shard.id) else { continue };
            let written = &shard.stream[..offset_to_index(*offset)];
            for (slot, value) in written.iter().filter_map(|(slot, value)| Some((*slot, (*value)?))) {
                let confirmed_value = self.confirmed.entry(slot).or_default();
                self.confirmations += usize::from(value > *confirmed_value);
                *confirmed_value = value.max(*confirmed_value);
            }
        }
    }

    fn back_up(&mut self) {
        let Some((last, _)) = self.segments.last() else { return };
        let start = Start { bookmark: last.bookmark.clone(), is_extra: false, is_shortcut: false };
        let primaries = (0..SHARDS)
            .map(|shard_index| (shard_index, self.primary(shard_index)))
            .filter(|(_, primary)| !primary.slots.or(&primary.incoming).is_empty());
        let snapshots: Vec<Snapshot> = primaries
            .map(|(shard, primary)| Snapshot {
                shard,
                position: primary.end,
                slots: primary.slots,
                imported_slots: primary.incoming,
            })
            .collect();
        // Snapshots are taken from replicas that have caught up.
        self.shards.iter_mut().for_each(|shard| shard.replica_offset = shard.stream.len());
        let base = BaseSnapshot {
            start,
            shards: snapshots.iter().map(|snapshot| snapshot.position.clone()).collect(),
        };
        self.backup =
            Some((base, snapshots, self.shards.iter().map(|shard| counters_after(&shard.stream)).collect()));
    }

    /// Replaces the journal Pod with a new one, which only knows the last stored segment.
    pub(super) fn crash_pod(&mut self) {
        let last = self.segments.last().map(|(header, _)| header);
        self.pod = Pod { recorder: Recorder::after(last, self.now), ..Pod::default() };
        self.pod.recorder.end_takeover(last);
    }

    /// Replays `leg`, a [`SlotRoute`]: the part of one shard's replication history that a restore needs for some
    /// slots. Uses only the backup and the segments.
    fn replay_leg(&self, leg: &SlotRoute, snapshots: &[Counters], first_segment: usize) -> Counters {
        let snapshot = leg.route.shard.filter(|_| leg.since <= leg.route.start());
        let (mut counters, mut next) =
            (snapshot.map_or_default(|at| snapshots[at].clone()), leg.route.start());
        for (chunk, commands) in self.segments[first_segment..]
            .iter()
            .flat_map(|(header, chunk_commands)| header.chunks.iter().zip(chunk_commands))
        {
            let is_on_route = |at: u64| {
                leg.route
                    .pieces
                    .iter()
                    .any(|piece| piece.id == chunk.id && (piece.from..piece.until).contains(&at))
            };
            while (chunk.from..chunk.end()).contains(&next) && is_on_route(next) {
                if next >= leg.since && leg.route.empty.is_none_or(|empty| next >= empty.offset) {
                    apply(&mut counters, &[commands[offset_to_index(next - chunk.from)]]);
                }
                next += 1;
            }
        }
        assert_eq!(next, leg.route.end(), "the segments should cover all of {leg:?}");
        counters.retain(|slot, _| leg.slots.contains(*slot));
        counters
    }

    /// Returns the data that restoring all slots from the backup and the journal would load, and whether it would be
    /// reported as complete.
    pub(super) fn restored_counters(&self) -> Option<(Counters, bool)> {
        let (base, snapshots, states) = self.backup.as_ref()?;
        let (mut routes, first) =
            (Routes::new(snapshots, None), offset_to_index(base.start.bookmark.segment.sequence));
        self.segments[first..].iter().for_each(|(header, _)| routes.add(header));
        let replay = routes.replay(&Slots::all());
        let legs = replay.importers.iter().chain(&replay.owners);
        let counters: Counters = legs.flat_map(|leg| self.replay_leg(leg, states, first)).collect();
        for (slots, expected) in &replay.key_counts {
            let restored = counters.clone().into_iter().filter(|(slot, _)| slots.contains(*slot)).collect();
            assert_eq!(key_counts(&restored), *expected, "the count for slots {slots} is a false alarm");
        }
        Some((counters, replay.unrecoverable_slots.is_empty()))
    }

    /// Asserts that an index of all segments leads to the same replays as their headers.
    pub(super) fn assert_index_is_enough(&self, context: &str) {
        let Some((base, snapshots, _)) = &self.backup else { return };
        let (mut indexer, mut rebuilt) = (Indexer::default(), Header::default());
        let untils = [None, Some(self.now.plus_ms(-300))];
        let [mut expected, mut actual] = [(); 2].map(|()| untils.map(|until| Routes::new(snapshots, until)));
        for (header, _) in &self.segments {
            let has_new_state = indexer.entry_for(header).apply_to(&mut rebuilt);
            let (id, start) = (&header.bookmark.segment, &base.start.bookmark.segment);
            for (expected, actual) in expected.iter_mut().zip(&mut actual).filter(|_| id >= start) {
                expected.add(header);
                if has_new_state || id == start {
                    actual.add(&rebuilt);
                } else {
                    actual.add_writes(&rebuilt);
                }
                assert_eq!(actual.replay(&Slots::all()), expected.replay(&Slots::all()), "{context}");
                assert_eq!(rebuilt.timeline, header.timeline, "{context}");
            }
        }
    }

    /// Describes a slot's recent segments for a failure message.
    pub(super) fn describe_slot_history(&self, slot: u16) -> String {
        let mut lines = vec![format!("{:?}", self.backup.as_ref().map(|(base, ..)| base))];
        for (header, commands) in self.segments.iter().rev().take(6).rev() {
            lines.push(format!("segment {}", header.bookmark.segment.sequence));
            lines.extend(header.chunks.iter().zip(commands).map(|chunk| format!("  {chunk:?}")));
            let claims = header.claims.iter().filter(|claim| claim.slots.contains(slot));
            lines.extend(claims.map(|claim| {
                format!("  {:?} {:?} {:?}", claim.at, claim.owner, (&claim.importer, claim.starts_over))
            }));
        }
        lines.join("\n")
    }

    pub(super) fn step(&mut self) {
        self.now = self.now.plus_ms(20);
        let shard = self.random.random_range(0..SHARDS);
        match self.random.random_range(0..100) {
            0..20 => self.advance_cluster(),
            20..40 => self.poll_primaries(),
            40..70 => self.read(shard),
            70..82 => self.store_segment(),
            82..94 => self.shards[shard].replica_offset = self.shards[shard].stream.len(),
            94..97 => self.fail_over(shard),
            97 => self.crash_pod(),
            _ => self.back_up(),
        }
    }

    /// Lets the journal read and store every write while the cluster is idle.
    pub(super) fn catch_up(&mut self) {
        self.now = self.now.plus_ms(20);
        let primaries: Vec<Primary> = (0..SHARDS).map(|shard_index| self.primary(shard_index)).collect();
        for primary in primaries
            .iter()
            .filter(|primary| !self.pod.read_offsets.contains_key(&primary.end.id))
            .collect::<Vec<_>>()
        {
            let from = self.pod.recorder.resume(primary, self.now).unwrap();
            self.pod.read_offsets.insert(primary.end.id.clone(), from);
        }
        self.pod.recorder.observe(&primaries, &primaries, self.now);
        (0..SHARDS).for_each(|shard_index| self.read(shard_index));
        self.store_segment();
    }

    /// Acts as the operator, and accepts the lost writes of each primary that the journal reports as stale. Such a
    /// primary replaced the target of a slot migration, but lacks that node's last writes, which may have been
    /// migrated keys.
    fn accept_stale_primaries(&mut self) {
        for (node, branch) in self.pod.recorder.stale_primaries() {
            let shard = &mut self.shards[node.to_string().parse::<usize>().unwrap()];
            shard.waived = Some(branch.end.id);
        }
    }

    /// Lets the journal catch up fully, taking a backup whenever it requests one.
    pub(super) fn settle(&mut self) {
        for _ in 0..4 {
            self.catch_up();
            self.accept_stale_primaries();
            if self.pod.recorder.needs_snapshot() {
                self.back_up();
            }
        }
    }
}
