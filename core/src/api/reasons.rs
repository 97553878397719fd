//! The reasons that the status and the Warning events can have, each with its severity, its
//! meaning and its remedy. Status, events, `kubectl valkey` and the manual use this one list.

use std::fmt;

/// How much a reason matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Clients or copies are affected, or a change cannot go on. The cluster is not Ready.
    Failure,
    /// A mistake that harms no client. It is a reason of `Degraded`, and the cluster stays Ready.
    Mistake,
    /// A risk that blocks nothing. It has a condition of the same name while it lasts.
    Notice,
    /// Data is gone. It is an event, and stays in `status.lastLoss`.
    Loss,
    /// Something that has happened once. It is only an event.
    Incident,
    /// A step that is not done now, as listed in `status.refused`.
    Delay,
}

/// Stands in a remedy for the name and the namespace of the cluster.
const CLUSTER: &str = "NAME -n NAMESPACE";

/// Defines [`StatusReason`] from a table. An empty remedy means that there is nothing to do.
macro_rules! reasons {
    ($($severity:ident { $($name:ident: $meaning:literal, $remedy:literal;)+ })+) => {
        /// A reason in the status of a `ValkeyCluster`, or of one of its Warning events.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum StatusReason {
            $($(#[doc = $meaning] $name,)+)+
            /// Why Kubernetes does not start a Pod, such as `FailedMount`, or a reason of a later
            /// release.
            Other(String),
        }

        impl StatusReason {
            /// All reasons of this release, by severity.
            pub const ALL: &[Self] = &[$($(Self::$name,)+)+];

            /// Returns the name, one CamelCase word.
            pub fn as_str(&self) -> &str {
                match self {
                    $($(Self::$name => stringify!($name),)+)+
                    Self::Other(name) => name,
                }
            }

            fn row(&self) -> (Severity, &'static str, &'static str) {
                match self {
                    $($(Self::$name => (Severity::$severity, $meaning, $remedy),)+)+
                    Self::Other(_) => (
                        Severity::Failure,
                        "Kubernetes does not start a Pod.",
                        "create or correct the Secret, volume or image that the Pod waits for; see `kubectl get events -n NAMESPACE`",
                    ),
                }
            }
        }
    };
}

reasons! {
    Failure {
        PrimaryLost: "No primary responds in a shard, so its keys cannot be read or written. A replica takes over.",
            "wait a few seconds for the failover; if this lasts, check the workers and the network of the shard, and run `kubectl valkey check NAME -n NAMESPACE`";
        Unproven: "A slot owner is unreachable and not proven dead, and no replica can take over safely.",
            "repair the worker or the network of that node; declare it dead only if it has stopped for good";
        MemoryFull: "The data fills `maxmemory` and cannot be evicted. Writes fail, and reads work.",
            "add memory or shards, delete keys, or set a `maxmemory-policy` that evicts keys";
        TooFewReplicas: "A primary refuses writes, because fewer replicas follow it than `min-replicas-to-write` asks for.",
            "raise `spec.replicas`, or lower `min-replicas-to-write` in `spec.config`";
        PersistenceFailed: "A primary refuses writes, because it was asked to write files and cannot.",
            "stop setting `save` or `appendonly`; the operator switches them off unless the cluster is paused";
        WritesPaused: "A client has paused the writes of a primary.",
            "wait for the end of the pause, or run `CLIENT UNPAUSE` on that primary";
        TooManyClients: "A node has reached `maxclients`, and refuses new connections, also those of the operator.",
            "raise `maxclients` in `spec.config`, and close some clients so that the operator can connect and apply it";
        WouldNotFit: "The data does not fit into a shard or under a new memory limit, or a primary has no room for a fork.",
            "raise `spec.resources.limits.memory` or `spec.shards`, or set the changed field back";
        SlotsStuck: "A key is too large to move key by key, or four slot migrations have failed in a row.",
            "for a large key, split it or raise `cluster-node-timeout`; otherwise check port 6379 between the Pods, and their logs: `kubectl valkey logs NAME -n NAMESPACE`";
        SyncFails: "Full syncs of a shard fail again and again. The operator keeps trying.",
            "raise `spec.resources.limits.memory` if a buffer overflows, and read the logs of both Pods: `kubectl valkey logs NAME -n NAMESPACE`";
        NotEmpty: "A node outside of the cluster holds keys or slots, so it is not joined.",
            "copy the keys that you need from that node; then delete its Pod, which drops them";
        AddressInUse: "The address of a new Pod is still listed for a removed node.", "";
        NoWayBack: "A replica cannot copy from a primary of a newer version, for example after `HEXPIRE`.",
            "set `spec.image` to the newer version again, or delete the keys that need it";
        ModuleMissing: "New Pods lack a module whose data a shard has, so that shard gets no new copy. Or a shard gets no slots, because it lacks a module of their owner.",
            "put the module back into `spec.modules`, or delete its data";
        NodeSilent: "A node has not responded to the operator for 10 s.",
            "check the process, its worker and the network (port 6379 from the operator); `CLIENT PAUSE ALL` looks the same";
        NodeRefuses: "A node has refused connections for 10 s.",
            "read the log of the Pod: `kubectl valkey logs NAME -n NAMESPACE`";
        NodeResets: "Connections to a node have broken for 10 s.",
            "check the network between the operator and the Pod; with TLS, a node at `maxclients` looks the same";
        NodeBusy: "A node has loaded data, or run a script or command, for 10 s.",
            "end a script with `kubectl valkey cli NAME -n NAMESPACE --pod POD -- script kill`, or a function with `function kill`; a node that loads data only needs time, and deleting its Pod drops its copy";
        NodeRejectsOperator: "The operator has not been able to log in to a node for 10 s.",
            "undo manual changes of the user `_operator`, or delete the Pod if its shard has another copy";
        NodeUnclear: "The responses of a node have not been those of Valkey for 10 s.", "check `spec.image`";
        NodeClusterDown: "A node has returned `CLUSTERDOWN` for 10 s, because it has no link to most primaries.",
            "open port 16379 between the Pods";
        Unseen: "A running Pod does not respond while the cluster forms.",
            "check the network to the Pod, and read its log: `kubectl valkey logs NAME -n NAMESPACE`";
        CrashLoop: "New Pods fail again and again. The message has their last log line.",
            "correct `spec.image`, `spec.modules` or `spec.config`, which is tried at once; the whole log is in `kubectl valkey logs NAME -n NAMESPACE`";
        NoWorker: "No worker may take a member, or a member breaks a `Required` rule. The members keep serving.",
            "correct `spec.scheduling`, or add, label or uncordon a worker";
        PrimariesUneven: "`spread.primaries` is `Required`, and no hand-over can satisfy it.",
            "add replicas, or set `spread.primaries` to `Preferred`";
        PodUnschedulable: "The scheduler finds no worker for a Pod.",
            "add a worker, lower `spec.resources.requests`, or relax `spec.scheduling`";
        ImagePullBackOff: "An image cannot be pulled, which may be that of an exporter.",
            "correct the image or the pull secret";
        PodNotStarted: "A Pod has not started after 10 s, and Kubernetes gives no reason.",
            "read the events of the Pod: `kubectl get events -n NAMESPACE`";
        SlowStart: "A Pod has not started after 10 s. The message has its last event.",
            "wait, or read the events of the Pod: `kubectl get events -n NAMESPACE`";
        PodCreateFailed: "The API server refuses a new Pod.",
            "adapt the spec to the quota, LimitRange, policy or webhook that refuses the Pod, or change that; create a missing ServiceAccount or PriorityClass";
        PodDeleteFailed: "The API server refuses to delete a Pod.", "correct the policy or webhook that refuses the deletion";
        ApplyFailed: "The API server refuses the Service or another object of the cluster.",
            "raise the quota that refuses the object, or exempt the operator from the policy; if the object is invalid, correct `spec.networking`";
        StatusFailed: "The API server refuses the status.",
            "allow the operator to patch `valkeyclusters/status`, in its role and in any policy or webhook";
        PasswordsFailed: "The API server refuses the passwords of the system users.",
            "allow the operator to write Secrets in this namespace, in its role and in any quota, policy or webhook";
        SwitchFailed: "The nodes did not change between plain text and TLS. The operator tries again.", "";
        CertificateRefused: "The TLS Secret is missing or unusable. The cluster stays Ready while its nodes have a former certificate.",
            "put a valid certificate with all required DNS names into the TLS Secret, under `tls.crt`, `tls.key` and `ca.crt`";
        CredentialsLost: "The Secret of the system users is gone, and the operator does not know its contents.",
            "restore the Secret, or delete the Pods and with them the data";
        ForeignOperator: "An object with a name that the cluster needs was not made by this operator. It is neither changed nor deleted.",
            "remove the conflicting object if nothing else uses it; a cluster that has no data yet can also get another name";
        Refilling: "A shard that has lost all copies is loaded from the newest backup and the journal. Its clients get `NOPERM` meanwhile.",
            "wait until the shard is loaded: `kubectl valkey status NAME -n NAMESPACE -w`";
        RestoreFailed: "A restore, import or refill has failed. The shards stay closed, and the operator tries again.",
            "correct the source, its Secret or the field of the spec; the operator then tries again by itself, and the shards stay closed until they have their data";
        StepFails: "A step has failed again and again for 15 s. The operator keeps trying.",
            "read why in the log of the operator: `kubectl valkey logs NAME -n NAMESPACE --operator`";
        NoProgress: "The operator has waited for longer than that stage should take.",
            "look for the cause with `kubectl valkey check NAME -n NAMESPACE`, and in `kubectl get events -n NAMESPACE`";
        InvalidSpec: "The spec cannot be used. The Pods stay as they are, and the state is `Failed`.",
            "correct that field: `kubectl edit vkc NAME -n NAMESPACE`";
    }
    Mistake {
        NodeSlow: "Most responses of a node take 250 ms or more.", "check the load of the worker, and long-running commands";
        PodUpdateFailed: "The API server refuses to change the labels or annotations of a Pod.",
            "correct the policy or webhook that refuses the change";
        SettingRefused: "Valkey does not accept a setting. The former value stays.", "correct `spec.config`";
        UserRefused: "A user cannot be set as the spec asks. The message says why.", "correct the user or its Secret";
        ExternalRefused: "`spec.networking.external` would expose an open cluster, or needs a newer Valkey. The nodes keep their names, and an exposed cluster stays closed.",
            "give every user a password or require client certificates; for a port other than 6379, set `spec.image` to Valkey 9.0 or newer";
        AddressUnusable: "A Service for clients cannot be created, or does not lead to its node. That node announces the address of its Pod instead.",
            "let the operator write its Services and EndpointSlices: raise the quota that refuses them, exempt the operator from the policy, or remove a foreign Service of the same name; otherwise set `spec.networking.addresses` to `Pod`";
        UsersACLError: "The name of `UserRefused` in the condition `UsersReady`.", "correct the user or its Secret";
    }
    Notice {
        KnownFault: "The running version of Valkey has a known fault, or the change to `spec.image` has.",
            "to avoid the known fault, set `spec.image` to a release that has the fix";
        FunctionsDiffer: "Primaries have different states of a function library.",
            "load the right function library on all primaries, or delete it on all";
        MemoryOvercommitted: "With `spec.config`, a node may exceed its memory limit.",
            "raise `spec.resources.limits.memory`, or remove the memory settings from `spec.config`";
        GracePeriodTooShort: "A full sync takes longer than a terminating Pod serves.",
            "raise `spec.terminationGracePeriodSeconds`";
        DrainBlocked: "A member on a cordoned worker cannot be evicted, because its shard has no copy to spare and no replacement can start.",
            "make room for a replacement: add a worker, raise the quota, or resume the cluster if it is paused";
        WritesSlowed: "The operator delays the writers of a full or very busy node.",
            "wait for the copy; if this lasts, add memory or shards";
        ModulesNotLoaded: "The image is `valkey-bundle`, and the spec loads none of its modules.",
            "list the modules in `spec.modules`, or use the image `valkey`";
        ModuleLimited: "A module may keep replicas from syncing, or searches only one shard.",
            "use a version of the module that declares `handle-io-errors`, or add `--use-coordinator` to the `args` of search";
        RestoreIgnored: "`spec.restore` was added to a cluster that existed already, and has no effect.",
            "create a new cluster with this field, or remove it";
        BackupHeld: "The last backup from before a loss, a purge, an incomplete restore or an empty start is kept. A restore of `latest` stops meanwhile.",
            "restore the backup if you need its keys; then, or otherwise, run `kubectl valkey backup release NAME -n NAMESPACE BACKUP`";
        BackupFolderShared: "Another cluster has written backups into the same folder. A restore of `latest` stops meanwhile.",
            "give each cluster its own `storage.path`, and then run `kubectl valkey backup release NAME -n NAMESPACE BACKUP`";
        BackupWarning: "Backups succeed, but one is damaged, unreadable or from the future, a pinned one is missing, or Valkey is newer than the operator knows.",
            "check the files in the storage, and make a new backup: `kubectl valkey backup now NAME -n NAMESPACE`";
        Unbalanced: "With `spec.balance`, a shard stays above the tolerance, or the load cannot be measured. The condition has the reason `HotSlot`, `NoRoom`, `ReportOnly`, `Waiting` or `NoStatistics`.",
            "see the load of each shard and the hottest slots: `kubectl valkey top NAME -n NAMESPACE --slots`";
    }
    Loss {
        ShardLost: "Every copy of some slots was lost, and they continue empty.",
            "load the data of these slots again, from its source or from the backup in `status.lastLoss.backup`, and consider more replicas";
        WritesLost: "The last writes of a shard are gone: its primary accepted them while it was cut off and was replaced, or only a stale copy was left to take over.",
            "repeat the last writes to these slots if you can, and consider `spec.failoverPolicy.mode: Safe`";
        KeysPurged: "All keys were dropped, as `spec.purgeKeysOnRebalance` asks.", "";
    }
    Incident {
        SlotsRestored: "A primary had given up slots without a new owner, as after `CLUSTER DELSLOTS` or `CLUSTER RESET`. It serves them again.",
            "before you change slots by hand, run `kubectl valkey pause NAME -n NAMESPACE`";
        SlotsMovedByHand: "Slots were moved by hand, and the operator spreads them evenly again.",
            "to keep another layout, first run `kubectl valkey pause NAME -n NAMESPACE`, which also stops repairs";
        PasswordUndone: "A user had a password that the spec does not have, as after `CONFIG SET requirepass`. The operator has removed it.",
            "set passwords in `spec.users`";
        PasswordEndsWithNewline: "A password ends with a newline. It works with and without it.",
            "write the password without the newline";
        SettingFailed: "A node has refused a setting.", "correct `spec.config`";
        UserFailed: "A node has refused a rule of a user.",
            "correct that rule in `spec.users`";
        BackupFailed: "A backup has failed, or the next one will. This is also a reason of the condition `BackupReady`. The operator tries again.",
            "correct the storage, the Secret, the quota or `spec.backup`, and try again: `kubectl valkey backup now NAME -n NAMESPACE`";
        JournalInterrupted: "The continuous backup does not store the writes of some shard, or has a gap that only the next backup closes. `WAITAOF` times out meanwhile. This is also a reason of the condition `ContinuousBackupReady`.",
            "make sure that the Pod of the journal runs and reaches the storage; the operator then makes a backup if the journal needs one";
        RetentionFailed: "A backup is complete, but older ones could not be deleted.",
            "allow the deletion of objects in the storage";
        BackupDamaged: "A verification has found that a file of a backup is missing or was changed.",
            "run `kubectl valkey backup now NAME -n NAMESPACE`, and find out what has changed the storage";
        VerificationFailed: "A backup could not be checked, so that nothing is known about it.",
            "make sure that the storage can be read, and run `kubectl valkey backup verify NAME -n NAMESPACE BACKUP` again";
        OlderBackupRestored: "`spec.restore.backup.name` has named a backup although the folder has newer ones.",
            "set the field back to `latest`; if you need the newer data, restore it into a new cluster";
        RestoreIncomplete: "Shards were opened with fewer keys than their source had, without any, without its search indexes, without the last writes of its journal, or from an older backup because the newest is damaged.",
            "if you need the missing keys, create a new cluster whose `spec.restore` names the right folder and backup";
        HandOverRefused: "The request in the annotation `valkey.io/hand-over` is impossible.", "correct the annotation";
        VouchRefused: "A node in the annotation `valkey.io/gone` may still run.", "remove its id from the annotation";
    }
    Delay {
        Paused: "The cluster is paused, so that nothing is changed or repaired.",
            "when you are done, run `kubectl valkey resume NAME -n NAMESPACE`";
        Deleting: "The cluster is being deleted.", "";
        PrimaryBusy: "A primary runs, but has not responded to the operator for a moment. This is a reason of the condition `Ready`.", "";
        BackingOff: "A step has failed. It is tried again after 0.5 s, and then after twice the time, up to 30 s.", "";
        DisruptionBudget: "A shard waits for others (`spec.maxDisruptedShards`).", "";
        WouldLoseCopy: "A member waits for another replica in sync before it leaves.", "";
        MigrationFailed: "A slot migration has failed, and is tried again.", "";
    }
}

impl StatusReason {
    /// Returns how much it matters.
    pub fn severity(&self) -> Severity {
        self.row().0
    }

    /// Returns what it means, as sentences in Markdown.
    pub fn meaning(&self) -> &'static str {
        self.row().1
    }

    /// Returns what a user has to do, in Markdown; `None` if the operator continues by itself.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(self.row().2).filter(|remedy| !remedy.is_empty())
    }

    /// Returns the remedy as plain text, with commands for this cluster.
    pub fn remedy_for(&self, name: &str, namespace: &str) -> Option<String> {
        let remedy = self.remedy()?.replace('`', "").replace(CLUSTER, &format!("{name} -n NAMESPACE"));
        Some(remedy.replace("-n NAMESPACE", &format!("-n {namespace}")))
    }
}

impl From<&str> for StatusReason {
    fn from(name: &str) -> Self {
        let known = Self::ALL.iter().find(|reason| reason.as_str() == name);
        known.cloned().unwrap_or_else(|| Self::Other(name.to_owned()))
    }
}

impl fmt::Display for StatusReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remedy_stands_by_itself_and_does_not_begin_by_giving_up_data() {
        for reason in StatusReason::ALL.iter().chain([&StatusReason::from("FailedMount")]) {
            let remedy = reason.remedy().unwrap_or_default();
            assert!(!remedy.contains("message"), "{reason}: {remedy}");
            let first = remedy.split([',', ';']).next().unwrap();
            for loss in ["delete", "StartEmpty", "declare ", "remove `spec.restore`"] {
                assert!(!first.contains(loss), "{reason}: {remedy}");
            }
        }
    }

    #[test]
    fn a_name_leads_back_to_its_reason_and_a_command_can_be_pasted() {
        for reason in StatusReason::ALL {
            assert_eq!(StatusReason::from(reason.as_str()), *reason);
            let remedy = reason.remedy_for("demo", "shop").unwrap_or_default();
            assert!(!remedy.contains("NAME") && !remedy.contains('`'), "{remedy}");
            assert_eq!(remedy.contains("kubectl "), remedy.contains(" -n shop"), "{remedy}");
        }
        let other = StatusReason::from("FailedMount");
        assert_eq!((other.as_str(), other.severity()), ("FailedMount", Severity::Failure));
    }
}
