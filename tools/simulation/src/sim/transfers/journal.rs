//! Simulates the journal Pod. It feeds the simulated nodes' replication IDs and offsets to the real code:
//! `Recorder` decides what the Pod reports and confirms, and `Routes` decides which parts of the recorded
//! replication streams a restore replays.
//!
//! The simulated data is one counter per slot.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::acl::is_on;
use valkey_cluster_operator::model::lost_writes::StreamPosition;
use valkey_cluster_operator::model::transfer::journal::{
    BaseSnapshot, Bookmark, Capabilities, Chunk, JournalReport, NeededSegments, Primary, Routes, SegmentId,
    Snapshot, Start,
};
use valkey_cluster_operator::model::transfer::{ExpectedKeys, Task};
use valkey_cluster_operator::model::{ClusterKey, Moment, NodeId, Slots};
use valkey_cluster_operator::resources::system_users::JOURNAL_USER;

use crate::sim::state::transfers::{Backup, Counters, Folder, JournalProcess, Segment};
use crate::sim::ticks;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Milliseconds between two segments.
const SEGMENT_INTERVAL_MS: i64 = 1_000;

/// The result of a replay.
pub(super) struct Replayed {
    pub(super) counters: Counters,
    /// The replication ID of the stream that each slot's value came from.
    stream_by_slot: BTreeMap<u16, String>,
    /// The key counts that the journal has recorded.
    expected: Vec<ExpectedKeys>,
}

impl World {
    /// Advances the journal by one tick.
    pub(super) fn run_journal(&mut self) {
        self.record_stream_offsets();
        let mut processes = std::mem::take(&mut self.transfers.journal.processes);
        for process in processes.values_mut() {
            self.read_streams(process);
        }
        self.transfers.journal.processes = processes;
        self.poll_journal_pod();
    }

    /// Reads the new writes of every reachable primary, and stores a segment if one is due.
    fn read_streams(&mut self, process: &mut JournalProcess) {
        let (now, primaries) = (self.moment(), self.primaries_for_journal(process));
        let reachable: BTreeSet<String> = primaries.iter().map(|primary| primary.end.id.clone()).collect();
        for unlinked in process.linked.difference(&reachable) {
            process.recorder.note_disconnected(unlinked, now);
        }
        for primary in &primaries {
            let StreamPosition { id, offset } = primary.end.clone();
            if !process.linked.contains(&id) {
                let from = process.recorder.resume(primary, now).expect("the primary should have a backlog");
                process.chunks.entry(id.clone()).or_insert(Chunk { id: id.clone(), from, length: 0 });
            }
            let node = &self.valkey.nodes[&primary.node];
            let is_slow = self.valkey.bad_links.is_slow(&node.worker, &process.worker);
            let chunk = process.chunks.get_mut(&id).expect("a linked stream should have a chunk");
            let read = if is_slow { offset.min(chunk.end() + node.slow_bytes_per_tick()) } else { offset };
            chunk.length = read - chunk.from;
            process.recorder.note_read(&id, (read, read), &[]);
        }
        process.linked = reachable;
        process.recorder.observe(&primaries, &primaries, now);
        if self.transfers.is_storage_down {
            let report = process.report.get_or_insert_default();
            (report.problem, report.at) = (Some(super::STORAGE_DOWN.to_owned()), now);
            report.followed = process.recorder.followed().cloned().collect();
        } else if self.now % ticks(SEGMENT_INTERVAL_MS) == 0 {
            self.store_segment(process);
        }
    }

    /// Returns the primaries that this journal Pod can reach and log in to, as the `Recorder` sees them.
    fn primaries_for_journal(&self, process: &JournalProcess) -> Vec<Primary> {
        let accepts_journal_pod = |node: &&Node| {
            let has_user = node.users.get(JOURNAL_USER).is_some_and(|line| is_on(line));
            let can_connect =
                self.now >= node.no_connections_until || process.linked.contains(&node.write_history.end.id);
            node.cluster == 0
                && node.replica_of.is_none()
                && has_user
                && can_connect
                && self.valkey.responds_to(node, Some(&process.worker))
        };
        let primary = |node: &Node| {
            let (mut outgoing, mut incoming) = (BTreeMap::<NodeId, Slots>::new(), Slots::none());
            for (slot, (is_outgoing, other)) in &node.open_slots {
                let group =
                    if *is_outgoing { outgoing.entry(other.clone()).or_default() } else { &mut incoming };
                *group = group.or(&[*slot].into_iter().collect());
            }
            let replicas = self.replicas_of(node);
            Some(Primary {
                node: node.id.clone(),
                version: node.version,
                end: self.stream_end_of(node)?,
                branch: node.write_history.branch.clone(),
                backlog_from: Some(0),
                epoch: node.epoch,
                slots: node.slots.clone(),
                keys: (!node.data.is_empty()).then_some((0, node.data.len() as u64)).into_iter().collect(),
                capabilities: Capabilities::default(),
                outgoing,
                incoming,
                maxmemory: node.maxmemory().usual,
                used_memory: node.memory.data,
                confirmable: replicas.confirmable(&process.storage_id),
                waived: replicas.confirm_policy.and_then(|confirm_policy| confirm_policy.waived),
            })
        };
        self.valkey.nodes.values().filter(accepts_journal_pod).filter_map(primary).collect()
    }

    /// Returns how many journal Pods are connected to a node.
    pub(crate) fn count_readers(&self, node: &Node) -> u64 {
        let is_reading = |process: &&JournalProcess| process.linked.contains(&node.write_history.end.id);
        self.transfers.journal.processes.values().filter(is_reading).count() as u64
    }

    /// Returns a primary's current stream position, if its stream is being recorded.
    fn stream_end_of(&self, node: &Node) -> Option<StreamPosition> {
        let end = &node.write_history.end;
        self.transfers.journal.streams.contains_key(&end.id).then(|| end.clone())
    }

    /// Stores the writes read since the last segment, confirms them to their primaries, and updates the Pod's
    /// report.
    fn store_segment(&mut self, process: &mut JournalProcess) {
        let (cluster, at) = (self.cluster_key(), self.moment());
        let folder = self.transfers.folder(&process.storage);
        let newest = folder.catalog.made_by(&cluster).next();
        process.recorder.set_base(base_snapshot(folder, &cluster));
        process.recorder.note_key_use(&process.key.to_string(), at);
        process.recorder.check_keys(|id| id.parse().is_ok_and(|key: u32| key >= process.oldest_key));
        let segment = SegmentId { run: String::new(), sequence: folder.segments.len() as u64 };
        let chunks: Vec<Chunk> = process.chunks.values().cloned().collect();
        process.chunks.retain(|id, _| process.linked.contains(id));
        process.chunks.values_mut().for_each(|chunk| (chunk.from, chunk.length) = (chunk.end(), 0));
        let (header, confirmations) =
            process.recorder.close_segment(Bookmark { segment, at, ..Bookmark::default() }, chunks);
        let needed = NeededSegments { starts: Vec::new(), trims: Vec::new() };
        let is_whole = process.recorder.is_whole();
        let incomplete_ms = at.since(header.timeline.complete_until.unwrap_or(process.started_at));
        let report = JournalReport {
            has_begun: true,
            is_whole,
            lag_ms: if is_whole { 0 } else { incomplete_ms.unsigned_abs() },
            followed: process.recorder.followed().cloned().collect(),
            progress: process.recorder.progress(&header.confirmed),
            wants_backup: process.recorder.needs_snapshot().then(|| "the journal has a gap".to_owned()),
            newest_backup: newest.map(|backup| backup.name.clone()),
            windows: folder.catalog.windows(&cluster, &header.timeline, &needed),
            downtimes: folder.catalog.downtimes(&cluster, &header.bookmark),
            restorable: process.recorder.restorable_offsets(&header),
            confirmed: header.confirmed.clone(),
            stale: process.recorder.stale_primaries(),
            unrecoverable: process.recorder.unrecoverable().cloned().collect(),
            at,
            ..JournalReport::default()
        };
        let needs_unknown_key = newest.is_some_and(|backup| self.needs_unknown_key(folder, &backup.name));
        self.transfers.folder_mut(&process.storage).segments.push(Segment { header, key: process.key });
        for (id, stored) in confirmations.iter().filter(|(id, _)| process.linked.contains(*id)) {
            if self.confirm_writes(id, *stored) && needs_unknown_key {
                self.check_confirmation_with_old_key();
            }
        }
        // The cluster has not settled while the journal cannot restore every slot, or while the report keeps
        // changing. Ignore the fields that advance with every segment.
        let previous_report = process.report.take().unwrap_or_default();
        let (windows, confirmed) = (report.windows.clone(), report.confirmed.clone());
        if report
            != (JournalReport {
                windows,
                confirmed,
                downtimes: report.downtimes.clone(),
                restorable: report.restorable.clone(),
                progress: report.progress.clone(),
                at,
                ..previous_report
            })
            || !report.is_whole
        {
            self.checks.rounds.busy_at = self.now;
            // The real operator only polls for the report.
            if !self.has_real_schedule {
                self.wake();
            }
        }
        process.report = Some(report);
    }

    /// Returns the journal position at which a backup starts, if there is a journal.
    pub(super) fn journal_start(&self, task: &Task) -> Option<Start> {
        let (folder, is_extra) = (self.folder_of(task), task.journal.as_ref()?.is_extra);
        let last = &folder.segments.last()?.header;
        let is_shortcut =
            is_extra && base_snapshot(folder, &task.cluster).is_some_and(|base| last.continues(&base));
        Some(Start { bookmark: last.bookmark.clone(), is_extra, is_shortcut })
    }

    /// Returns the snapshot positions of these primaries. Empty if there is no journal.
    pub(super) fn snapshots_of(&self, primaries: &[&Node]) -> Vec<Snapshot> {
        let snapshot = |(shard, node): (usize, &&Node)| {
            let incoming =
                node.open_slots.iter().filter(|(_, (is_outgoing, _))| !is_outgoing).map(|(slot, _)| *slot);
            Some(Snapshot {
                shard,
                position: self.stream_end_of(node)?,
                slots: node.slots.clone(),
                imported_slots: incoming.collect(),
            })
        };
        primaries.iter().enumerate().filter_map(snapshot).collect()
    }

    /// Replays the journal onto a backup's counters, up to `until` or else to the last stored write.
    /// Then checks that no confirmed write is missing. Returns the journal's key counts.
    pub(super) fn replay_journal(
        &mut self,
        name: &str,
        task: &Task,
        until: Option<Moment>,
        backup: &mut Backup,
    ) -> Vec<ExpectedKeys> {
        let (mut stream_by_slot, mut expected) = (BTreeMap::new(), Vec::new());
        if let Some(replayed) = self.replayed(self.folder_of(task), name, &task.slots, until) {
            Replayed { counters: backup.counters, stream_by_slot, expected } = replayed;
        }
        self.check_refill(&task.slots, &backup.counters, &stream_by_slot);
        expected
    }

    /// Replays the journal onto the backup `name`. Returns `None` if there is no journal.
    pub(super) fn replayed(
        &self,
        folder: &Folder,
        name: &str,
        slots: &Slots,
        until: Option<Moment>,
    ) -> Option<Replayed> {
        let start = folder
            .catalog
            .find(name)
            .filter(|found| found.is_made_by(&self.cluster_key()))?
            .journal
            .as_ref()?;
        let mut routes = Routes::new(&folder.data[name].snapshots, until);
        for segment in folder.segments.iter().filter(|s| s.header.bookmark.segment >= start.bookmark.segment)
        {
            routes.add(&segment.header);
        }
        let replay = routes.replay(slots);
        let (mut counters, mut stream_by_slot) = (Counters::new(), BTreeMap::new());
        // Each leg is a set of slots with the pieces of replication streams that rebuild them. Instead of
        // replaying the pieces, look up the counters that the simulation recorded where the last piece ends.
        for leg in replay.owners.iter().chain(&replay.importers) {
            let last = leg.route.pieces.last().expect("a route should not be empty");
            let state =
                self.transfers.journal.state_at(&last.id, last.until).expect("the stream should be recorded");
            for (slot, value) in state.iter().filter(|(slot, _)| leg.slots.contains(**slot)) {
                counters.insert(*slot, *value);
                stream_by_slot.insert(*slot, last.id.clone());
            }
        }
        let expected = replay.key_counts.into_iter().map(ExpectedKeys::exactly).collect();
        Some(Replayed { counters, stream_by_slot, expected })
    }

    /// Returns an error if a settled cluster's journal does not match the spec, or would restore an
    /// inconsistent state.
    pub(super) fn journal_violation(&self) -> Option<&'static str> {
        let is_enabled = self.resource.desired.backup.as_ref()?.journal_interval_ms.is_some();
        let report = self.transfers.pods.contact.as_ref().and_then(|contact| contact.report.as_ref());
        if is_enabled != report.is_some_and(|report| report.is_whole) {
            return Some("the journal is not as the spec wants it");
        }
        self.has_inconsistent_restore()
            .then_some("a restore to a point in time mixes the states of different times")
    }
}

/// Returns the cluster's newest backup, if it has a journal position.
fn base_snapshot(folder: &Folder, cluster: &ClusterKey) -> Option<BaseSnapshot> {
    let newest = folder.catalog.made_by(cluster).next()?;
    let shards =
        folder.data[&newest.name].snapshots.iter().map(|snapshot| snapshot.position.clone()).collect();
    Some(BaseSnapshot { start: newest.journal.clone()?, shards })
}
