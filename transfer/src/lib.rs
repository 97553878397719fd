//! Moves the data of a Valkey cluster: makes, verifies or restores a backup, records a journal, loads
//! RDB files, or imports a running server. It knows nothing of Kubernetes but the files that its Pod has mounted.
//!
//! ```text
//! backup:   node ─► snapshot ─► parts ─► storage
//! journal:  primaries ─► replication streams ─► segments ─► storage
//! restore:  storage ─► parts ─► RDB reader ─► RESTORE, then the segments ─► closed shards
//! files:    storage ─► RDB reader ─► RESTORE ─► closed shards
//! import:   server ─► snapshot, then its writes ─► closed shards
//! ```
//!
//! Each stream of data is a thread with blocking I/O, so that a slow receiver slows its sender and
//! memory does not grow with the data. What cannot be continued safely begins again.

pub mod archive;
mod backup;
mod error;
mod import;
mod journal;
mod load;
mod mounts;
mod node;
mod parallel;
mod progress;
mod rdb_files;
mod restore;
mod secret;
mod storage;
mod task;
mod verify;

pub use backup::back_up;
pub use error::{Error, Result};
pub use import::{Following, ImportedServer, import};
pub use journal::{Surroundings, record_journal};
pub use mounts::Mounts;
pub use node::{Access, Connection, Login, Tls, Value};
pub use progress::Progress;
pub use rdb_files::load_rdb_files;
pub use restore::{check_rewind, restore};
pub use storage::{Listing, Storage, StoredFile};
pub use task::{Process, run_task};
pub use verify::verify;
