//! What a user has to do about a reason of the status. Pure.

/// Reasons that need a user, with the next step. The message of the status has the details.
const REMEDIES: &[(&str, &str)] = &[
    ("MemoryFull", "add memory or shards, delete keys, or set a maxmemory-policy that evicts keys"),
    ("WouldNotFit", "add memory, delete keys, or set the field back, as the message says"),
    (
        "SlotsStuck",
        "remove the cause that the message names; for a large key, split it or raise cluster-node-timeout",
    ),
    ("SyncFails", "remove the cause that the message names; the operator keeps trying"),
    ("NotEmpty", "delete the Pod if its data can be dropped"),
    ("NoWayBack", "set spec.image to the newer version again, or delete the keys that it needs"),
    ("Unproven", "if the node has stopped for good, run the command of the message"),
    ("NodeSilent", "check the process, its worker and the network (port 6379 from the operator)"),
    ("NodeRefuses", "read the log of the Pod: kubectl valkey logs"),
    ("NodeResets", "check the network between the operator and the Pod"),
    ("NodeBusy", "wait, or end the script or command that runs on the node"),
    ("NodeRejectsOperator", "undo manual changes of the user _operator"),
    ("NodeUnclear", "check spec.image: the responses are not those of Valkey"),
    ("NodeClusterDown", "open port 16379 between the Pods"),
    ("NodeSlow", "check the load of the worker, and long-running commands"),
    ("Unseen", "read the log of the Pod, or delete the Pod"),
    ("CrashLoop", "correct the spec: the message has the last log line"),
    ("NoWorker", "add or uncordon a worker, or correct the field of the message"),
    ("PrimariesUneven", "add replicas, or set spread.primaries to Preferred"),
    ("PodUnschedulable", "add a worker, or correct the fields of the message"),
    ("ImagePullBackOff", "correct the image or the pull secret"),
    ("PodCreateFailed", "correct the quota, policy or webhook that refuses the Pod"),
    ("PodDeleteFailed", "correct the policy or webhook that refuses the deletion"),
    ("PodUpdateFailed", "correct the policy or webhook that refuses the change"),
    ("SettingRefused", "correct spec.config"),
    ("UserRefused", "correct the user or its Secret"),
    ("UsersACLError", "correct the user or its Secret"),
    ("CertificateRefused", "correct the Secret with the certificate"),
    ("CredentialsLost", "restore the Secret, or delete the Pods and with them the data"),
    ("ForeignOperator", "rename the cluster, or remove the objects of the other manager"),
    ("InvalidSpec", "correct the field that the message names"),
    ("KnownFault", "do what the message says before the upgrade"),
    ("FunctionsDiffer", "load the right function library on all primaries"),
    ("Paused", "resume the cluster when you are done: kubectl valkey resume"),
];

/// Reasons that end without a user.
const TEMPORARY: &[&str] = &[
    "AddressInUse",
    "ApplyFailed",
    "BackingOff",
    "Deleting",
    "DisruptionBudget",
    "MigrationFailed",
    "PasswordsFailed",
    "PrimaryBusy",
    "PrimaryLost",
    "StatusFailed",
    "SwitchFailed",
    "WouldLoseCopy",
];

/// Returns what a user has to do; `None` if the operator continues by itself. Reasons of Kubernetes
/// are explained by the Pod.
pub fn remedy(reason: &str) -> Option<&'static str> {
    if TEMPORARY.contains(&reason) {
        return None;
    }
    let known = REMEDIES.iter().find(|(name, _)| *name == reason).map(|(_, remedy)| *remedy);
    Some(known.unwrap_or("read the events of the Pod: kubectl describe pod"))
}
