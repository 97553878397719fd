//! The journal of a continuous backup: the replication streams of all shards, stored in segments.
//!
//! A segment has *chunks* of the streams, and *claims*. A claim says that at some time the keys of some
//! slots were those of one stream up to one offset. Each claim stands by itself, so a shard that is lost
//! or slow holds up no other. A restore takes the last claim of each slot that it can reach from a
//! snapshot without a missing byte.
//!
//! docs/contribute/design/journal.md gives the reasons, and docs/reference/backup-format.md the format.

mod bookmark;
mod clock;
mod confirmed;
mod peak_memory;
mod primary;
mod recorder;
mod report;
mod retention;
mod routes;
mod segment;
mod slot_map;
mod terms;
mod timeline;
mod track;

use crate::model::ids::Version;

pub use bookmark::{Bookmark, SegmentId, Start};
pub use clock::LogicalClock;
pub use confirmed::{Ancestry, ConfirmedBranch, ConfirmedWrites};
pub use peak_memory::PeakMemory;
pub use primary::{Primary, Replica, Replicas};
pub use recorder::{Confirmations, Recorder};
pub use report::JournalReport;
pub use retention::NeededSegments;
pub use routes::{Leg, Piece, Replay, Route, Routes, Snapshot};
pub use segment::{Chunk, Claim, Header, Importer};
pub use terms::{TERMS, Terms};
pub use timeline::{Flush, Span, Timeline};
pub use track::{Base, Emptiness, Track};

/// The first version that can keep keys from expiring during a replay, by its setting `import-mode`.
pub const REPLAY_SINCE: Version = Version::new(8, 1, 0);
