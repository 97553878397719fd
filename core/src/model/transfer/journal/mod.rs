//! The journal of a continuous backup: the replication streams of all shards, stored in segments.
//!
//! A segment contains *chunks* (byte ranges of the streams) and *claims*. A claim states that replaying
//! a stream up to a given offset reproduces the contents of certain slots at a given time. Claims are
//! independent, so a lost or slow shard does not hold up the others. For each slot, a restore uses the
//! last claim that it can reach from a snapshot without a gap.
//!
//! See docs/contribute/design/journal.md for the design, and docs/reference/backup-format.md for the
//! format.

mod bookmark;
mod capabilities;
mod clock;
mod confirmation_policy;
mod confirmed;
mod downtime;
mod index;
mod mark;
mod peak_memory;
mod primary;
mod recorder;
mod report;
mod retention;
mod routes;
mod segment;
mod slot_map;
mod timeline;
mod track;

use std::time::Duration;

use crate::model::ids::Version;

pub use bookmark::{Bookmark, SegmentId, Start};
pub use capabilities::Capabilities;
pub use clock::LogicalClock;
pub use confirmation_policy::{CONFIRMATION_POLICY, ConfirmationPolicy};
pub use confirmed::{Ancestry, ConfirmedBranch, ConfirmedWrites};
pub use downtime::{Downtime, replay_ms};
pub use index::{IndexEntry, Indexer};
pub use mark::Mark;
pub use peak_memory::PeakMemory;
pub use primary::{Primary, Replica, Replicas};
pub use recorder::{Confirmations, Recorder};
pub use report::{JournalReport, StreamProgress};
pub use retention::NeededSegments;
pub use routes::{Piece, Replay, Route, Routes, SlotRoute, Snapshot};
pub use segment::{Chunk, Claim, Header, Importer};
pub use timeline::{Flush, Span, Timeline};
pub use track::{BaseSnapshot, EmptyPoint, Track};

/// The longest time between two segments of a running journal, even if nothing is written.
pub const MAX_HEARTBEAT: Duration = Duration::from_mins(1);

/// The first Valkey version with `import-mode`, which keeps keys from expiring during a replay.
pub const REPLAY_SINCE: Version = Version::new(8, 1, 0);
