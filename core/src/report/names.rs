//! Condition types, and the condition and event reasons other than [`StatusReason`](crate::api::StatusReason).
//! Users' scripts rely on them.

/// Defines a constant for each name, and the list of all names. The list repeats the literals, so
/// that the compiler still reports a constant that is no longer used.
macro_rules! names {
    ($($constant:ident = $name:literal;)+) => {
        $(pub(crate) const $constant: &str = $name;)+

        /// All names in this module.
        pub const ALL: &[&str] = &[$($name),+];
    };
}

/// Condition types. The `api` module defines the others: `ContinuousBackupReady`, and the informational
/// conditions (notices), whose type is their `StatusReason`.
pub mod condition_type {
    names! {
        BACKUP_READY = "BackupReady";
        CLUSTER_FORMED = "ClusterFormed";
        DEGRADED = "Degraded";
        PAUSED = "Paused";
        PROGRESSING = "Progressing";
        READY = "Ready";
        RECONCILIATION_PAUSED = "ReconciliationPaused";
        // For kstatus, which Flux and Argo CD use: the spec is being applied.
        RECONCILING = "Reconciling";
        SLOTS_ASSIGNED = "SlotsAssigned";
        // For kstatus: the spec cannot be applied until a user changes it.
        STALLED = "Stalled";
        USERS_READY = "UsersReady";
    }
}

/// Reasons of conditions.
pub mod condition_reason {
    names! {
        ADDING_NODES = "AddingNodes";
        ALL_SLOTS_ASSIGNED = "AllSlotsAssigned";
        APPLYING_USERS = "ApplyingUsers";
        BACKUP_COMPLETED = "BackupCompleted";
        CLUSTER_HEALTHY = "ClusterHealthy";
        DELETING = "Deleting";
        HOT_SLOT = "HotSlot";
        INITIALIZING = "Initializing";
        JOINING = "Joining";
        JOURNAL_STARTING = "JournalStarting";
        MISSING_REPLICAS = "MissingReplicas";
        MISSING_SHARDS = "MissingShards";
        NO_ANSWER = "NoAnswer";
        NO_BACKUP_YET = "NoBackupYet";
        NO_ROOM = "NoRoom";
        NO_STATISTICS = "NoStatistics";
        PAUSE_ANNOTATION_SET = "PauseAnnotationSet";
        PAUSED = "Paused";
        REBALANCING_SLOTS = "RebalancingSlots";
        RECONCILE_COMPLETE = "ReconcileComplete";
        RECONCILING = "Reconciling";
        RECORDING = "Recording";
        REPORT_ONLY = "ReportOnly";
        RESTORING = "Restoring";
        SLOTS_UNASSIGNED = "SlotsUnassigned";
        TOPOLOGY_COMPLETE = "TopologyComplete";
        UPDATING_NODES = "UpdatingNodes";
        USERS_APPLIED = "UsersApplied";
        WAITING = "Waiting";
    }
}

/// Reasons of Normal events.
pub mod event_reason {
    names! {
        BACKUP_COMPLETED = "BackupCompleted";
        BACKUP_STARTED = "BackupStarted";
        BACKUP_VERIFIED = "BackupVerified";
        BALANCING_COMPLETED = "BalancingCompleted";
        BALANCING_PROPOSED = "BalancingProposed";
        BALANCING_STARTED = "BalancingStarted";
        BUSY_PRIMARY_STOPPED = "BusyPrimaryStopped";
        CERTIFICATES_GIVEN = "CertificatesGiven";
        CLUSTER_MEET = "ClusterMeet";
        CLUSTER_MEET_BATCH = "ClusterMeetBatch";
        CLUSTER_READY = "ClusterReady";
        CONFIG_MAP_CREATED = "ConfigMapCreated";
        CONFIG_MAP_UPDATED = "ConfigMapUpdated";
        FAILOVER_COMPLETED = "FailoverCompleted";
        FAILOVER_FORCED = "FailoverForced";
        HAND_OVER_COMPLETED = "HandOverCompleted";
        HAND_OVER_STARTED = "HandOverStarted";
        INTERNAL_SECRETS_CREATED = "InternalSecretsCreated";
        JOURNAL_RECORDING = "JournalRecording";
        NETWORK_POLICY_CREATED = "NetworkPolicyCreated";
        NETWORK_POLICY_UPDATED = "NetworkPolicyUpdated";
        NODE_VOUCHED_FOR = "NodeVouchedFor";
        PASSWORDS_RENEWED = "PasswordsRenewed";
        PASSWORDS_SETTLED = "PasswordsSettled";
        POD_CREATED = "PodCreated";
        POD_DELETED = "PodDeleted";
        POD_RELEASED = "PodReleased";
        POD_RESIZED = "PodResized";
        POD_RETIRED = "PodRetired";
        PODLESS_NODE_STOPPED = "PodlessNodeStopped";
        PRIMARIES_CREATED = "PrimariesCreated";
        PRIMARY_CREATED = "PrimaryCreated";
        REPLICA_CREATED = "ReplicaCreated";
        REPLICA_STALE = "ReplicaStale";
        REPLICAS_ATTACHED = "ReplicasAttached";
        RESTORE_COMPLETED = "RestoreCompleted";
        RESTORE_STARTED = "RestoreStarted";
        SECRET_CREATED = "SecretCreated";
        SECRET_UPDATED = "SecretUpdated";
        SERVICE_CREATED = "ServiceCreated";
        SERVICE_DELETED = "ServiceDeleted";
        SERVICE_UPDATED = "ServiceUpdated";
        SERVICE_WRITTEN = "ServiceWritten";
        SETTINGS_APPLIED = "SettingsApplied";
        SLOTS_MIGRATING = "SlotsMigrating";
        SLOTS_ROLLED_BACK = "SlotsRolledBack";
        STALE_NODE_FORGOTTEN = "StaleNodeForgotten";
        TLS_SWITCHED_OFF = "TlsSwitchedOff";
        TLS_SWITCHED_ON = "TlsSwitchedOn";
        USER_SECRET_WRITTEN = "UserSecretWritten";
        USERS_APPLIED = "UsersApplied";
        USERS_REMOVED = "UsersRemoved";
        VERIFICATION_STARTED = "VerificationStarted";
        WAITING_FOR_REPLICAS = "WaitingForReplicas";
        WAITING_FOR_SHARDS = "WaitingForShards";
    }
}
