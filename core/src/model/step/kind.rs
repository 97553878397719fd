//! The kinds of steps, with their names in metrics and logs.

use super::{ApiStep, NodeStep, Step};

/// Defines [`StepKind`] from one line for each step: its variant, its label and what it does.
macro_rules! step_kinds {
    ($($executor:ident($steps:ident) { $($kind:ident = $label:literal, $words:literal;)+ })+) => {
        /// The kind of a step, without its values.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum StepKind {
            $($(#[doc = concat!($words, ".")] $kind,)+)+
        }

        impl StepKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$($(Self::$kind,)+)+];

            /// Returns the value of the label `step` in metrics and logs. Released values never
            /// change, which is why some differ from the name of the step.
            pub fn label(self) -> &'static str {
                match self {
                    $($(Self::$kind => $label,)+)+
                }
            }

            /// Returns what steps of this kind do, as a sentence without subject and full stop.
            pub fn words(self) -> &'static str {
                match self {
                    $($(Self::$kind => $words,)+)+
                }
            }
        }

        impl Step {
            /// Returns the kind of the step.
            pub fn kind(&self) -> StepKind {
                match self {
                    $($(Self::$executor($steps::$kind { .. }) => StepKind::$kind,)+)+
                }
            }
        }
    };
}

step_kinds! {
    Api(ApiStep) {
        MarkFormed = "Latch", "Records that the formation has started";
        Apply = "Apply", "Creates or updates an object other than a Pod";
        ApplyService = "ApplyService", "Creates or updates a Service of a node or for outside clients";
        RouteService = "RouteService", "Points a stable address or the Service of the primary at another Pod";
        DeleteService = "DeleteService", "Deletes a Service of a node or for outside clients";
        PublishCertificates = "Certify", "Writes the Secret with the certificates of the nodes";
        CreatePod = "CreatePod", "Creates the Pod of a member";
        DeletePod = "DeletePod", "Deletes a Pod";
        SetGate = "SetGate", "Sets the readiness gate of a Pod";
        SaveOriginalSetting = "Note", "Records on a Pod the value that a setting had before";
        NotifyKubelet = "Nudge", "Makes a kubelet update the mounted certificates";
        SetRole = "SetRole", "Sets or removes the label of a primary";
        SetAntiAffinityLabel = "SetApart", "Sets or removes the label for the anti-affinity";
        SetMetadata = "SetMetadata", "Sets the labels and annotations of the spec on a Pod";
        PurgeKeys = "Purge", "Deletes all keys, as the spec requests";
        RotatePasswords = "Renew", "Writes new passwords of the system users";
        DropPreviousPassword = "Settle", "Removes the previous password of the operator";
        StartTransfer = "StartTransfer", "Creates the Pod of a backup, restore or import";
        StopTransfer = "StopTransfer", "Deletes the Pod of a backup, restore or import";
        CutOver = "CutOver", "Tells an import to stop following its source, or takes that back";
    }
    Node(NodeStep) {
        MigrateSlots = "Migrate", "Migrates whole slots";
        MigrateSlotsByKey = "Carry", "Migrates slots key by key";
        RollBackSlots = "RollBackSlots", "Returns the keys of a stalled migration to its source";
        ClaimImportedSlots = "Inherit", "Ends a migration whose source is dead";
        ClearMigrationState = "Close", "Ends a migration that only replicas list";
        SwitchTlsMode = "Switch", "Switches nodes between plain text and TLS";
        Configure = "Configure", "Changes settings of a node";
        EnableReplication = "Admit", "Enables the replication user on a node";
        SetUser = "SetUser", "Sets a user on a node";
        RemoveUser = "RemoveUser", "Removes a user from a node";
        UpdateReplicationPassword = "LogIn", "Sets the password that a replica uses for its primary";
        Library = "Library", "Copies or deletes a function library";
        AssignSlots = "AssignSlots", "Assigns slots to a new primary";
        SetEpoch = "SetEpoch", "Sets the first config epoch of a node";
        KeepServing = "KeepServing", "Opens the fence of a node, or lets it serve without a majority";
        BumpEpoch = "BumpEpoch", "Raises the config epoch of a primary above that of its replica";
        RaiseEpochs = "RaiseEpochs", "Raises the config epochs of all primaries after a majority was replaced";
        Meet = "Meet", "Introduces nodes to each other";
        Replicate = "Replicate", "Makes a node a replica";
        GuardFork = "GuardFork", "Paces the writers of a primary while it is copied";
        MarkStale = "MarkStale", "Excludes a stale replica from elections";
        AcceptStale = "AcceptStale", "Accepts a stale copy that has become a primary";
        Shutdown = "Shutdown", "Shuts down a node without a Pod";
        Retire = "Retire", "Excludes a replica from elections before its removal";
        CancelRetirement = "Keep", "Undoes the retirement of a replica";
        HandOver = "HandOver", "Fails over to a replica without losing a write";
        CloseClients = "CloseClients", "Closes the connections of clients that have to go to another node";
        AllowTermination = "Release", "Lets the process of a terminating Pod end";
        ForceFailover = "Promote", "Makes a replica replace a dead primary";
        ForgetLostPrimary = "Abandon", "Forgets a dead primary that is still listed with slots";
        ReassignLostSlots = "Restore", "Assigns the slots of a lost shard to an empty node";
        RestoreSlots = "RestoreSlots", "Gives a primary back the slots that it gave up";
        Forget = "Forget", "Removes a dead node from the lists of all nodes";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_labels_stay() {
        let released = "Abandon AcceptStale Admit Apply AssignSlots Carry Certify Close Configure CreatePod \
            DeletePod Forget GuardFork HandOver Inherit Keep Latch Library LogIn MarkStale Meet \
            Migrate Note Nudge Promote Purge Release RemoveUser Renew Replicate Restore \
            RestoreSlots Retire SetApart SetEpoch SetGate SetMetadata SetRole SetUser Settle \
            Shutdown Switch";
        let labels: Vec<&str> = StepKind::ALL.iter().map(|kind| kind.label()).collect();
        for label in released.split(' ') {
            assert_eq!(labels.iter().filter(|other| **other == label).count(), 1, "{label}");
        }
    }
}
