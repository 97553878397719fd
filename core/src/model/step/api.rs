//! Steps that are requests to the Kubernetes API server.

use std::collections::BTreeMap;
use std::fmt;

use super::preconditions::DeletionPrecondition;
use super::set_change::SetChanges;
use super::target::{Object, Target};
use crate::model::addresses::Route;
use crate::model::addresses::external::{KnownAddress, ServiceKind, ServiceTarget};
use crate::model::certificates::PublishedCertificates;
use crate::model::data_layout::DataLayout;
use crate::model::generated_secret::SecretChange;
use crate::model::ids::{Fingerprint, PodName, PodRef, PodUid, Shard, WorkerName};
use crate::model::memory_loan::LoanWrite;
use crate::model::placement::PlacementConstraints;
use crate::model::pod::RoleLabel;
use crate::model::rollout::Resources;
use crate::model::transfer::{Follow, Task, TransferKind, Work};

/// A step that writes to the Kubernetes API server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ApiStep {
    /// Records that formation has started, before the first slot is assigned. Writes `status.formed`, and a copy of
    /// that flag on the system users Secret.
    MarkFormed,
    /// Changes in-sync sets in the status, together with the settings that enforce them on the nodes.
    RecordInSync(SetChanges),
    /// Creates or updates one object as the spec requires.
    Apply(Object),
    /// Creates or updates a per-node Service, the primary Service or the external bootstrap Service.
    ApplyService {
        /// The Service name.
        name: String,
        /// What the Service routes to.
        target: ServiceTarget,
        /// The Service type.
        kind: ServiceKind,
        /// The address that clients already know, to be reused if possible.
        known: KnownAddress,
        /// The Pod to route to; `None` derives the selector from `target`.
        route: Option<Route>,
    },
    /// Points a Service at another Pod, and changes nothing else. Without a route, the primary Service is closed.
    RouteService {
        /// The Service name.
        name: String,
        /// Identifies the Service.
        target: ServiceTarget,
        /// The Pod to route to; `None` derives the selector from `target`.
        route: Option<Route>,
    },
    /// Sets `publishNotReadyAddresses` on a Service.
    PublishUnready {
        /// The Service name.
        name: String,
        /// Identifies the Service.
        target: ServiceTarget,
        /// The new value.
        publish: bool,
    },
    /// Deletes a Service created by [`Self::ApplyService`].
    DeleteService {
        /// The Service name.
        name: String,
    },
    /// Writes the nodes' certificates to the Secret that their Pods mount.
    PublishCertificates(PublishedCertificates),
    /// Creates a member Pod.
    CreatePod {
        /// The Pod name.
        name: PodName,
        /// The Pod's shard.
        shard: Shard,
        /// The member's index within the shard.
        index: u16,
        /// The preferred worker. The scheduler makes the final decision.
        worker: Option<WorkerName>,
        /// Additional placement constraints.
        constraints: PlacementConstraints,
        /// The number of consecutive predecessors that failed soon after starting.
        failures: u16,
    },
    /// Deletes a Pod with this UID.
    DeletePod {
        /// The Pod.
        pod: PodRef,
        /// The precondition that the Pod's node must still satisfy.
        only_if: DeletionPrecondition,
    },
    /// Requests an in-place resize of a running Pod to the spec's resources, and records the attempt on the Pod.
    ResizePod {
        /// The Pod.
        pod: PodRef,
        /// The `spec.resources` that the Pod's current revision was computed from.
        from: Resources,
    },
    /// Gives a resized Pod the current revision.
    CompleteResize {
        /// The Pod.
        pod: PodRef,
    },
    /// Records a memory loan for a fork, or grows the Pod by it.
    BorrowMemory {
        /// The Pod.
        pod: PodRef,
        /// The write, which requires the Pod's resources to be as observed.
        write: LoanWrite,
    },
    /// Closes a memory loan, shrinks the Pod to its own size, or removes the record.
    ReturnMemory {
        /// The Pod.
        pod: PodRef,
        /// The write, which requires the Pod's resources to be as observed.
        write: LoanWrite,
    },
    /// Sets the readiness gate of a Pod.
    SetGate {
        /// The Pod.
        pod: PodRef,
        /// The new value.
        ready: bool,
    },
    /// Adds or removes the Pod annotations that record each setting's value from before `spec.config`
    /// first changed it at runtime.
    SaveOriginalSetting {
        /// The Pod.
        pod: PodRef,
        /// The earlier value of each setting; `None` removes its record. An existing record is not
        /// changed.
        before: BTreeMap<String, Option<String>>,
    },
    /// Updates a Pod annotation so that the kubelet refreshes the mounted certificates immediately. A
    /// Secret change alone takes a minute or more to propagate.
    NotifyKubelet {
        /// The Pod.
        pod: PodRef,
        /// The fingerprint of the new certificates.
        of: Fingerprint,
    },
    /// Sets or removes the role label of a Pod.
    SetRole {
        /// The Pod.
        pod: PodRef,
        /// The value; `None` removes the label.
        role: Option<RoleLabel>,
    },
    /// Sets or removes the label that includes a Pod in the anti-affinity of its shard.
    SetAntiAffinityLabel {
        /// The Pod.
        pod: PodRef,
        /// Whether the Pod is included.
        counts: bool,
    },
    /// Sets the spec's labels and annotations on a Pod, and removes those that are no longer in the
    /// spec.
    SetMetadata {
        /// The Pod.
        pod: PodRef,
        /// The value of the Pod annotation that records which labels and annotations were applied.
        added: String,
    },
    /// Deletes all keys in the cluster, as the spec requests, and records the new `shape`.
    PurgeKeys {
        /// All primaries.
        on: Vec<Target>,
        /// The shard count and Pod revision whose change triggered the purge.
        shape: DataLayout,
    },
    /// Writes new system user passwords to the Secret, or fills in missing entries.
    RotatePasswords,
    /// Removes the operator's previous password from the Secret.
    DropPreviousPassword,
    /// Writes the generated Secret of a user.
    WriteUserSecret {
        /// The user's name.
        user: String,
        /// What changes.
        change: SecretChange,
    },
    /// Creates a transfer Pod.
    StartTransfer(Box<Task>),
    /// Deletes a transfer Pod.
    StopTransfer {
        /// The kind of transfer.
        kind: TransferKind,
        /// The Pod UID.
        uid: PodUid,
        /// Whether to skip the grace period, for example because no kubelet will confirm the
        /// termination.
        at_once: bool,
    },
    /// Tells an import Pod to stop following its source, or cancels that request.
    CutOver {
        /// The Pod UID.
        uid: PodUid,
        /// The new follow mode.
        follow: Follow,
    },
}

impl ApiStep {
    /// Returns the Pod on which the step acts, with its shard; `None` if it acts on another object.
    pub(super) fn member(&self) -> Option<(&PodName, Shard)> {
        match self {
            Self::CreatePod { name, shard, .. } => Some((name, *shard)),
            Self::DeletePod { pod, .. }
            | Self::ResizePod { pod, .. }
            | Self::CompleteResize { pod }
            | Self::BorrowMemory { pod, .. }
            | Self::ReturnMemory { pod, .. }
            | Self::SetGate { pod, .. }
            | Self::SaveOriginalSetting { pod, .. }
            | Self::NotifyKubelet { pod, .. }
            | Self::SetRole { pod, .. }
            | Self::SetMetadata { pod, .. }
            | Self::SetAntiAffinityLabel { pod, .. } => Some((&pod.name, pod.shard)),
            Self::MarkFormed
            | Self::RecordInSync(_)
            | Self::Apply(_)
            | Self::ApplyService { .. }
            | Self::RouteService { .. }
            | Self::PublishUnready { .. }
            | Self::DeleteService { .. }
            | Self::PublishCertificates(_)
            | Self::PurgeKeys { .. }
            | Self::RotatePasswords
            | Self::DropPreviousPassword
            | Self::WriteUserSecret { .. }
            | Self::StartTransfer(_)
            | Self::StopTransfer { .. }
            | Self::CutOver { .. } => None,
        }
    }

    /// Returns the part of [`super::Step::activity`] that precedes the Pod name.
    pub(super) fn activity(&self) -> &'static str {
        match self {
            Self::RecordInSync(_) => "Recording the in-sync replicas",
            Self::MarkFormed => "Recording the start of cluster formation",
            Self::Apply(Object::Secret) | Self::RotatePasswords | Self::DropPreviousPassword => {
                "Writing the system users Secret"
            }
            Self::WriteUserSecret { .. } => "Writing a generated Secret",
            Self::Apply(Object::ConfigMap) => "Writing the ConfigMap",
            Self::Apply(Object::Service) | Self::ApplyService { .. } => "Writing the Services",
            Self::RouteService { .. } => "Changing the selector of a Service",
            Self::PublishUnready { .. } => "Changing publishNotReadyAddresses of a Service",
            Self::Apply(Object::Endpoints) => "Writing the EndpointSlices",
            Self::DeleteService { .. } => "Deleting a Service",
            Self::Apply(Object::Policy) => "Writing the NetworkPolicy",
            Self::Apply(Object::Budget) => "Writing the PodDisruptionBudgets",
            Self::PublishCertificates(_) => "Writing the node certificates Secret",
            Self::CreatePod { .. } => "Creating Pod",
            Self::DeletePod { .. } => "Deleting Pod",
            Self::ResizePod { .. } | Self::CompleteResize { .. } => "Resizing Pod",
            Self::BorrowMemory { .. } => "Borrowing memory for",
            Self::ReturnMemory { .. } => "Returning the memory borrowed for",
            Self::SetGate { .. } => "Setting the readiness gate of",
            Self::SaveOriginalSetting { .. }
            | Self::NotifyKubelet { .. }
            | Self::SetRole { .. }
            | Self::SetAntiAffinityLabel { .. }
            | Self::SetMetadata { .. } => "Changing the labels or annotations of",
            Self::PurgeKeys { .. } => "Deleting all keys",
            Self::StartTransfer(_) => "Creating a backup or restore Pod",
            Self::StopTransfer { .. } => "Deleting a backup or restore Pod",
            Self::CutOver { .. } => "Annotating the import Pod",
        }
    }

    /// See [`super::Step::backoff_key`].
    pub(super) fn backoff_key(&self) -> String {
        match self {
            Self::CreatePod { constraints, .. } if constraints.prestarted => "prestart".to_owned(),
            Self::CreatePod { shard, .. } => format!("create in shard {shard}"),
            Self::SaveOriginalSetting { pod, .. } => format!("note {}", pod.uid),
            Self::NotifyKubelet { pod, .. } => format!("notify {}", pod.uid),
            Self::BorrowMemory { pod, .. } => format!("borrow for {}", pod.uid),
            Self::ReturnMemory { pod, .. } => format!("return for {}", pod.uid),
            Self::RecordInSync(_) => "record in-sync sets".to_owned(),
            Self::PublishCertificates(_) => "publish certificates".to_owned(),
            Self::PurgeKeys { shape, .. } => format!("purge for {shape}"),
            Self::MarkFormed
            | Self::Apply(_)
            | Self::ApplyService { .. }
            | Self::RouteService { .. }
            | Self::PublishUnready { .. }
            | Self::DeleteService { .. }
            | Self::RotatePasswords
            | Self::DropPreviousPassword
            | Self::WriteUserSecret { .. }
            | Self::DeletePod { .. }
            | Self::ResizePod { .. }
            | Self::CompleteResize { .. }
            | Self::SetGate { .. }
            | Self::SetRole { .. }
            | Self::SetAntiAffinityLabel { .. }
            | Self::SetMetadata { .. }
            | Self::StartTransfer(_)
            | Self::StopTransfer { .. }
            | Self::CutOver { .. } => self.to_string(),
        }
    }
}

impl fmt::Display for ApiStep {
    /// Formats the step for logs and test cases.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MarkFormed => write!(f, "mark formed"),
            Self::RecordInSync(changes) => {
                let sets: Vec<String> =
                    changes.iter().map(|(shard, change)| format!("shard {shard}: {change}")).collect();
                write!(f, "record in sync in {}", sets.join("; "))
            }
            Self::Apply(object) => write!(f, "apply {object:?}"),
            Self::ApplyService { name, kind, known, route, .. } => {
                write!(f, "apply Service {name} {kind}")?;
                known.ip.map_or(Ok(()), |ip| write!(f, " at {ip}"))?;
                known.node_port.map_or(Ok(()), |port| write!(f, " at {port}"))?;
                if !known.is_empty() && !known.waits_for_release {
                    write!(f, " or elsewhere")?;
                }
                route.as_ref().map_or(Ok(()), |route| write!(f, " {route}"))
            }
            Self::RouteService { name, route: Some(route), .. } => write!(f, "route {name} {route}"),
            Self::RouteService { name, route: None, .. } => write!(f, "route {name} by its name"),
            Self::PublishUnready { name, publish, .. } => write!(f, "publish unready in {name} {publish}"),
            Self::DeleteService { name } => write!(f, "delete Service {name}"),
            Self::PublishCertificates(added) => {
                let authorities: Vec<&str> =
                    added.current.authorities.iter().map(Fingerprint::as_str).collect();
                let kept = if added.previous.is_some() { ", former files stay" } else { "" };
                write!(f, "publish certificate {} by {}{kept}", added.current.leaf, authorities.join(" "))
            }
            Self::CreatePod { name, worker: Some(worker), constraints, .. } => {
                write!(f, "create {name} on {worker}{constraints}")
            }
            Self::CreatePod { name, constraints, .. } => write!(f, "create {name}{constraints}"),
            Self::DeletePod { pod: PodRef { name, .. }, only_if } => write!(f, "delete {name} ({only_if:?})"),
            Self::ResizePod { pod, .. } => write!(f, "resize {}", pod.name),
            Self::CompleteResize { pod } => write!(f, "complete the resize of {}", pod.name),
            Self::BorrowMemory { pod, write } => write!(f, "borrow for {}: {write}", pod.name),
            Self::ReturnMemory { pod, write } => write!(f, "return for {}: {write}", pod.name),
            Self::SetGate { pod: PodRef { name, .. }, ready } => write!(f, "gate {name} {ready}"),
            Self::SaveOriginalSetting { pod: PodRef { name, .. }, before } => {
                let notes = before.iter().map(|(key, value)| match value {
                    Some(value) => format!("{key} was {value:?}"),
                    None => format!("{key} is as it was"),
                });
                write!(f, "note {name} {}", notes.collect::<Vec<_>>().join(", "))
            }
            Self::NotifyKubelet { pod: PodRef { name, .. }, of } => {
                write!(f, "notify the kubelet of {name} about {of}")
            }
            Self::SetRole { pod: PodRef { name, .. }, role } => {
                write!(f, "role {name} {}", role.map_or("none", RoleLabel::as_str))
            }
            Self::SetAntiAffinityLabel { pod: PodRef { name, .. }, counts } => {
                write!(f, "anti-affinity label {name} {counts}")
            }
            Self::SetMetadata { pod: PodRef { name, .. }, added } => {
                write!(f, "set metadata of {name} {added}")
            }
            Self::PurgeKeys { on, shape } => write!(f, "purge {} primaries for {shape}", on.len()),
            Self::RotatePasswords => write!(f, "rotate passwords"),
            Self::DropPreviousPassword => write!(f, "drop previous password"),
            Self::WriteUserSecret { user, change } => write!(f, "{change} the Secret of {user}"),
            Self::StartTransfer(task) => {
                if let Work::Verify { name, .. } = &task.work {
                    return write!(f, "verify backup {name}");
                }
                if let Work::CheckRewind { .. } = &task.work {
                    return write!(f, "check the rewind");
                }
                write!(f, "start {} of {}", task.work.kind(), task.slots)?;
                task.reshard_to.map_or(Ok(()), |shards| write!(f, " for {shards} shards"))
            }
            Self::StopTransfer { kind, at_once, .. } => {
                write!(f, "stop {kind}{}", if *at_once { " at once" } else { "" })
            }
            Self::CutOver { follow: Follow::Off, .. } => write!(f, "cut over"),
            Self::CutOver { follow: Follow::ForcedOff, .. } => write!(f, "force the cut-over"),
            Self::CutOver { follow: Follow::On, .. } => write!(f, "call off the cut-over"),
        }
    }
}
