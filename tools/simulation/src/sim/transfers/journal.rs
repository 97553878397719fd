//! The Pod of the journal. What it claims, confirms and replays is decided by the real recorder and the real
//! routes. A stream is the list of the states of a node's counters.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::acl::is_on;
use valkey_cluster_operator::model::lost_writes::StreamPosition;
use valkey_cluster_operator::model::transfer::journal::{
    Base, Bookmark, Chunk, JournalReport, Leg, NeededSegments, Primary, Recorder, Routes, SegmentId,
    Snapshot, Start,
};
use valkey_cluster_operator::model::transfer::{JournalContact, Task, TransferProgress, TransferState};
use valkey_cluster_operator::model::{NodeId, Slots};
use valkey_cluster_operator::resources::system_users::JOURNAL_USER;

use crate::sim::state::transfers::{Backup, Counters, JournalProcess};
use crate::sim::ticks;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Milliseconds between two segments.
const INTERVAL_MS: i64 = 1_000;

/// Returns the replication id of a primary. A node that was never written to has none of its own here.
fn stream_of(node: &Node) -> String {
    format!("{} {}", node.id, node.write_history.end.id)
}

impl World {
    /// Advances the journal by one tick.
    pub(super) fn run_journal(&mut self) {
        self.extend_streams();
        let Some(mut process) = self.journal_process() else {
            self.transfers.pods.contact = None;
            return;
        };
        let (now, primaries) = (self.moment(), self.primaries_for_journal());
        let seen: BTreeSet<String> = primaries.iter().map(|primary| primary.end.id.clone()).collect();
        for gone in process.linked.difference(&seen) {
            process.recorder.note_unlinked(gone, now);
        }
        for primary in &primaries {
            let StreamPosition { id, offset } = primary.end.clone();
            if !process.linked.contains(&id) {
                let from = process.recorder.resume(primary, now).expect("it has a backlog");
                process.chunks.entry(id.clone()).or_insert(Chunk { id: id.clone(), from, length: 0 });
            }
            process.chunks.entry(id.clone()).and_modify(|chunk| chunk.length = offset - chunk.from);
            process.recorder.note_read(&id, (offset, offset), &[]);
        }
        process.linked = seen;
        process.recorder.observe(&primaries, &primaries, now);
        if self.now % ticks(INTERVAL_MS) == 0 {
            self.store_segment(&mut process);
        }
        self.transfers.journal.process = Some(process);
    }

    fn extend_streams(&mut self) {
        if self.resource.desired.backup.as_ref().is_none_or(|backup| backup.journal_interval_ms.is_none()) {
            return;
        }
        for node in self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.of.is_none()) {
            let id = stream_of(node);
            if !self.transfers.journal.streams.contains_key(&id) {
                let shared = self.branch_of(node).map(|at| {
                    self.transfers.journal.streams[&at.id][..=usize::try_from(at.offset).expect("an index")]
                        .to_vec()
                });
                self.transfers.journal.streams.insert(id.clone(), shared.unwrap_or_default());
            }
            let states = self.transfers.journal.streams.get_mut(&id).expect("it was inserted");
            if states.last() != Some(&node.data) {
                states.push(node.data.clone());
            }
        }
    }

    /// Returns the last state of its former primary that a promoted node has.
    fn branch_of(&self, node: &Node) -> Option<StreamPosition> {
        let former = format!(" {}", node.write_history.branch.as_ref()?.id);
        let streams = &self.transfers.journal.streams;
        let (id, states) =
            streams.iter().filter(|(id, _)| id.ends_with(&former)).max_by_key(|(_, all)| all.len())?;
        let has = |state: &Counters| {
            state.iter().all(|(slot, value)| node.data.get(slot).is_some_and(|own| own >= value))
        };
        let offset = match streams.get(&stream_of(node)) {
            Some(own) => {
                own.iter().zip(states).take_while(|(own, former)| own == former).count().checked_sub(1)?
            }
            None => states.iter().rposition(has)?,
        };
        Some(StreamPosition { id: id.clone(), offset: offset as u64 })
    }

    fn end_of(&self, node: &Node) -> Option<StreamPosition> {
        let id = stream_of(node);
        Some(StreamPosition { offset: self.transfers.journal.streams.get(&id)?.len() as u64 - 1, id })
    }

    /// Takes the memory of the active Pod, which is new if the Pod is. A deleted Pod is gone at once here, so
    /// the next one always continues from the backlogs.
    fn journal_process(&mut self) -> Option<JournalProcess> {
        let former = self.transfers.journal.process.take();
        let (_, pod) = self.transfers.pods.active_journal()?;
        if pod.state != TransferState::Running(TransferProgress::default()) {
            return None;
        }
        former.filter(|former| former.uid == pod.uid).or_else(|| {
            let last = self.transfers.journal.segments.last();
            let mut recorder = Recorder::after(last, self.moment());
            recorder.end_takeover(last);
            let (chunks, linked) = (BTreeMap::new(), BTreeSet::new());
            Some(JournalProcess { uid: pod.uid.clone(), recorder, chunks, linked })
        })
    }

    fn primaries_for_journal(&self) -> Vec<Primary> {
        let admits = |node: &&Node| {
            let has_user = node.users.get(JOURNAL_USER).is_some_and(|line| is_on(line));
            node.cluster == 0 && node.of.is_none() && has_user && self.valkey.replies(node, None)
        };
        let primary = |node: &Node| {
            let (mut outgoing, mut incoming) = (BTreeMap::<NodeId, Slots>::new(), Slots::none());
            for (slot, (is_outgoing, other)) in &node.open {
                let group =
                    if *is_outgoing { outgoing.entry(other.clone()).or_default() } else { &mut incoming };
                *group = group.or(&[*slot].into_iter().collect());
            }
            Some(Primary {
                node: node.id.clone(),
                version: node.version,
                end: self.end_of(node)?,
                branch: self.branch_of(node),
                backlog_from: Some(0),
                epoch: node.epoch,
                slots: node.slots.clone(),
                is_empty: node.slots.is_empty() && node.data.is_empty() && node.open.is_empty(),
                outgoing,
                incoming,
            })
        };
        self.valkey.nodes.values().filter(admits).filter_map(primary).collect()
    }

    fn store_segment(&mut self, process: &mut JournalProcess) {
        let (cluster, at) = (self.maker(), self.moment());
        let (folder, journal) = (&self.transfers.folder, &mut self.transfers.journal);
        let newest = folder.catalog.made_by(&cluster).next();
        process.recorder.set_base(newest.and_then(|backup| {
            let shards = folder.data[&backup.name].snapshots.iter().map(|of| of.position.clone()).collect();
            Some(Base { start: backup.journal.clone()?, shards })
        }));
        let segment = SegmentId { run: String::new(), sequence: journal.segments.len() as u64 };
        let chunks: Vec<Chunk> = process.chunks.values().cloned().collect();
        process.chunks.retain(|id, _| process.linked.contains(id));
        process.chunks.values_mut().for_each(|chunk| (chunk.from, chunk.length) = (chunk.end(), 0));
        let (header, confirmations) =
            process.recorder.close_segment(Bookmark { segment, at, ..Bookmark::default() }, chunks);
        for (id, offset) in confirmations.iter().filter(|(id, _)| process.linked.contains(*id)) {
            journal.confirmed.extend(&journal.streams[id][usize::try_from(*offset).expect("an index")]);
        }
        let needed = NeededSegments { starts: Vec::new(), trims: Vec::new() };
        let report = JournalReport {
            has_begun: true,
            is_whole: process.recorder.is_whole(),
            followed: process.recorder.followed().cloned().collect(),
            wants_backup: process.recorder.needs_snapshot().then(|| "the journal has a gap".to_owned()),
            newest_backup: newest.map(|backup| backup.name.clone()),
            windows: folder.catalog.windows(&cluster, &header.timeline, &needed),
            ..JournalReport::default()
        };
        journal.segments.push(header);
        let before =
            self.transfers.pods.contact.take().and_then(|contact| contact.report).unwrap_or_default();
        if report != (JournalReport { windows: report.windows.clone(), ..before }) || !report.is_whole {
            self.watch.rounds.busy_at = self.now;
            self.wake();
        }
        self.transfers.pods.contact = Some(JournalContact { report: Some(report), silent_ms: 0 });
    }

    /// Returns the place of a backup in the journal, if it has one.
    pub(super) fn journal_start(&self, task: &Task) -> Option<Start> {
        let bookmark = self.transfers.journal.segments.last()?.bookmark.clone();
        Some(Start { bookmark, is_extra: task.journal?.is_extra })
    }

    /// Returns the snapshots of these primaries; none without a journal.
    pub(super) fn snapshots_of(&self, primaries: &[&Node]) -> Vec<Snapshot> {
        let snapshot = |(shard, node): (usize, &&Node)| {
            let incoming =
                node.open.iter().filter(|(_, (is_outgoing, _))| !is_outgoing).map(|(slot, _)| *slot);
            Some(Snapshot {
                shard,
                position: self.end_of(node)?,
                slots: node.slots.clone(),
                imported_slots: incoming.collect(),
            })
        };
        primaries.iter().enumerate().filter_map(snapshot).collect()
    }

    /// Brings the counters of a backup of this cluster up to the last stored write. It is a violation if a
    /// confirmed one is missing then.
    pub(super) fn replay_journal(&mut self, name: &str, slots: &Slots, backup: &mut Backup) {
        let (cluster, journal) = (self.maker(), &self.transfers.journal);
        let own = self.transfers.folder.catalog.find(name).filter(|found| found.is_made_by(&cluster));
        if let Some(start) = own.and_then(|own| own.journal.as_ref()) {
            let mut routes = Routes::new(&backup.snapshots, None);
            let later =
                journal.segments.iter().filter(|header| header.bookmark.segment >= start.bookmark.segment);
            later.for_each(|header| routes.add(header));
            let replay = routes.replay(slots);
            let counters_of = |leg: &Leg| {
                let last = leg.route.pieces.last().expect("a route has a piece");
                let state = &journal.streams[&last.id][usize::try_from(last.until).expect("an index")];
                state
                    .iter()
                    .filter(|(slot, _)| leg.slots.contains(**slot))
                    .map(|(slot, value)| (*slot, *value))
                    .collect::<Vec<_>>()
            };
            backup.counters = replay.owners.iter().chain(&replay.importers).flat_map(counters_of).collect();
        }
        let mut confirmed = journal.confirmed.iter().filter(|(slot, _)| slots.contains(**slot));
        if let Some((slot, value)) = confirmed.find(|(slot, value)| backup.counters.get(slot) < Some(value)) {
            let why = format!("a refill lacks the write {value} to slot {slot}, which WAITAOF has confirmed");
            self.watch.broken(self.now, why);
        }
    }

    /// Returns an error if a cluster at rest asks for a journal that does not work.
    pub(super) fn unfinished_journal(&self) -> Option<&'static str> {
        let is_wanted = self.resource.desired.backup.as_ref()?.journal_interval_ms.is_some();
        let report = self.transfers.pods.contact.as_ref().and_then(|contact| contact.report.as_ref());
        (is_wanted != report.is_some_and(|report| report.is_whole))
            .then_some("the journal is not as the spec wants it")
    }
}
