//! Annotations that users set on a `ValkeyCluster`.

/// Requests a hand-over. The value is the name of the Pod that is to become the primary of its
/// shard, or the index of a shard whose primary is to move to another of its Pods.
pub const HAND_OVER: &str = "valkey.io/hand-over";

/// Declares nodes dead. The value lists the ids of nodes whose processes have stopped, separated by
/// commas.
pub const GONE: &str = "valkey.io/gone";

/// Requests new passwords for the system users each time its value changes.
pub const ROTATE: &str = "valkey.io/rotate-passwords";

/// Pauses the cluster if its value is `true`, like `spec.paused`.
pub const PAUSE: &str = "valkey.io/pause-reconciliation";

/// Requests a backup each time its value changes.
pub const BACKUP: &str = "valkey.io/backup";

/// Requests the verification of a backup each time its value changes. The value is the name of the
/// backup or `latest`. A space and any text may follow, such as the time.
pub const VERIFY_BACKUP: &str = "valkey.io/verify-backup";

/// Keeps the data of stale copies, and gives up the writes that they lack. The value lists node ids,
/// separated by commas.
pub const ACCEPT_LOSS: &str = "valkey.io/accept-loss";

/// Replaces the data of stale copies with the backup's. The value lists node ids, separated by commas.
pub const REFILL: &str = "valkey.io/refill";

/// Requests a rewind. The value is `UID NUMBER TIME`: the cluster's UID, a number that is higher than
/// `status.rewind.number`, and the time to go back to.
pub const REWIND: &str = "valkey.io/rewind";

/// Requests new passwords for the users with `passwordSecret.generate` each time its value changes.
pub const ROTATE_GENERATED: &str = "valkey.io/rotate-generated-passwords";
