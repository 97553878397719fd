//! Moves the data of a Valkey cluster: makes, verifies or restores a backup, or imports a running
//! server. It knows nothing of Kubernetes but the files that its Pod has mounted.
//!
//! ```text
//! backup:   node ─► snapshot ─► parts ─► storage
//! restore:  storage ─► parts ─► RDB reader ─► RESTORE ─► closed shards
//! import:   server ─► snapshot, then its writes ─► closed shards
//! ```
//!
//! Each stream of data is a thread with blocking I/O, so that a slow receiver slows its sender and
//! memory does not grow with the data. What cannot be continued safely begins again.

pub mod archive;
mod backup;
mod error;
mod import;
mod load;
mod mounts;
mod node;
mod parallel;
mod progress;
mod restore;
mod secret;
mod storage;
mod verify;

pub use backup::back_up;
pub use error::{Error, Result};
pub use import::import;
pub use mounts::{Mounts, run_task};
pub use node::{Access, Connection, Login, Tls, Value};
pub use progress::Progress;
pub use restore::restore;
pub use storage::{Storage, StoredFile};
pub use verify::verify;
