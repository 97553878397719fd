//! The alerts. A healthy cluster raises none, nor does a planned change such as an upgrade, a new
//! number of shards or a drained worker.
//!
//! One fault raises one alert: where a fault has several symptoms, the expressions of the others
//! leave it out. All expressions are sums over what identifies the object, so that an alert goes on
//! when another process of the operator becomes the leader.
//!
//! `@` stands for the cluster: for its labels in an expression, and for its name in a text.

use super::rules::Alert;
use super::rules::AlertSeverity::{Critical, Warning};

/// Alerts by group. The names are those of the groups in Prometheus.
pub const GROUPS: [(&str, &[Alert]); 5] = [
    ("valkey-clusters", CLUSTERS),
    ("valkey-nodes", NODES),
    ("valkey-certificates", CERTIFICATES),
    ("valkey-backups", BACKUPS),
    ("valkey-operator", OPERATOR),
];

const CLUSTERS: &[Alert] = &[
    Alert {
        name: "ValkeyShardDown",
        severity: Critical,
        minutes: 1,
        expression: r#"max by (@) (valkey_operator_shards{state="lost"}) > 0"#,
        summary: "{{ $value }} shards of @ have no primary",
        description: "Their keys can be neither read nor written. The status of the ValkeyCluster names \
                      the shards and the reason.",
    },
    // A new leader may count a loss before Prometheus has read its counter. Then the counter has no
    // increase, but it is new and not 0.
    Alert {
        name: "ValkeyShardDataLost",
        severity: Critical,
        minutes: 0,
        expression: "max by (@) (increase(valkey_operator_shards_lost_total[15m]) > 0 \
                     or valkey_operator_shards_lost_total > 0 \
                     unless max_over_time(valkey_operator_shards_lost_total[60m] offset 15m))",
        summary: "A shard of @ has lost its data",
        description: "All copies of the shard were lost, and it has started again without keys; or its last \
                      writes were lost in a failover. status.lastLoss says which, and names the backup to restore.",
    },
    // While a large cluster is upgraded, some Pod is always pending, but others become ready.
    Alert {
        name: "ValkeyPodPending",
        severity: Warning,
        minutes: 10,
        expression: "max by (@) (valkey_operator_members{state=\"pending\"} \
                     or valkey_operator_blocked{code=\"NoWorker\"}) > 0 \
                     and max by (@) \
                     (changes(valkey_operator_members{state=\"ready\"}[5m])) == 0 \
                     unless max by (@) (valkey_operator_shards{state=\"lost\"}) > 0",
        summary: "{{ $value }} Pods of @ do not start",
        description: "No worker can take them, or an image cannot be pulled. The other members serve on, \
                      but a change or a repair is not complete.",
    },
    // The first copy of a large shard takes minutes.
    Alert {
        name: "ValkeyReplicasMissing",
        severity: Warning,
        minutes: 30,
        expression: "max by (@) (valkey_operator_shards{state=\"short\"}) > 0 \
                     unless max by (@) (valkey_operator_members{state=\"pending\"}) > 0",
        summary: "{{ $value }} shards of @ have too few replicas in sync",
        description: "The shards serve, but the failure of another node may lose their data.",
    },
    // A step that fails is repeated after at most 30 s. It is not blocked while it is tried.
    Alert {
        name: "ValkeyChangeBlocked",
        severity: Warning,
        minutes: 15,
        expression: "max by (@, code) \
                     (max_over_time(valkey_operator_blocked{code=~\"AddressInUse|BackingOff|CrashLoop|\
                     CredentialsLost|ForeignOperator|MigrationFailed|NotEmpty|PrimariesUneven|\
                     RestoreFailed|SettingRefused|Unseen|UserRefused|WouldNotFit\"}[2m])) > 0",
        summary: "A change of @ is blocked: {{ $labels.code }}",
        description: "The cluster serves on as it was; shards that wait for a restore stay closed. The \
                      status of the ValkeyCluster has the reason and what to correct.",
    },
    // A planned change may take hours, but then slots move or members come and go.
    Alert {
        name: "ValkeyClusterNotReady",
        severity: Warning,
        minutes: 60,
        expression: "max by (@) (valkey_operator_condition{condition=\"Ready\"}) == 0 \
                     unless max by (@) (increase(valkey_operator_migrated_slots_total[15m])) > 0 \
                     unless max by (@) (changes(valkey_operator_members{state=\"ready\"}[15m])) > 0 \
                     unless max by (@) (ALERTS{alertstate=\"firing\", alertname=~\"ValkeyShardDown|\
                     ValkeyPodPending|ValkeyReplicasMissing|ValkeyChangeBlocked|ValkeyMemoryFull|\
                     ValkeyCertificateRefused\"})",
        summary: "@ is not Ready and makes no progress",
        description: "No other alert explains it. The condition Ready of the ValkeyCluster has the reason.",
    },
    Alert {
        name: "ValkeyClusterPaused",
        severity: Warning,
        minutes: 1440,
        expression: r#"max by (@) (valkey_operator_condition{condition="Paused"}) == 1"#,
        summary: "@ is still paused",
        description: "The operator neither repairs it nor backs it up. Resume it when your work is done.",
    },
    // The cluster was reported during the last day, is not now, and was not seen to be deleted.
    // Without any leader, that is true of all clusters.
    Alert {
        name: "ValkeyClusterUnmanaged",
        severity: Warning,
        minutes: 15,
        expression: "max by (@) (max_over_time(valkey_operator_condition{condition=\"Ready\"}[1440m])) \
                     unless max by (@) (valkey_operator_condition{condition=\"Ready\"}) \
                     unless max by (@) (max_over_time(valkey_operator_cluster_deleted[1440m])) \
                     and on () valkey_operator_leader == 1",
        summary: "No operator manages @ any more",
        description: "It serves on, but lost Pods are not replaced and its other alerts are silent. Check \
                      that its operator runs and watches its namespace.",
    },
];

// Every redis_exporter has metrics of these names, but none has the label `valkey_cluster`.
const NODES: &[Alert] = &[
    Alert {
        name: "ValkeyMemoryNearlyFull",
        severity: Warning,
        minutes: 10,
        expression: "max by (@, shard) (\
                     redis_memory_used_bytes{valkey_cluster!=\"\", role=\"master\"} \
                     / redis_memory_max_bytes and on (@, valkey_pod) \
                     redis_instance_info{maxmemory_policy=\"noeviction\"}) > 0.85 < 0.95",
        summary: "Shard {{ $labels.shard }} of @ uses {{ $value | humanizePercentage }} of its memory",
        description: "Its maxmemory-policy is noeviction: writes fail as soon as the memory is full.",
    },
    Alert {
        name: "ValkeyMemoryFull",
        severity: Critical,
        minutes: 2,
        expression: "max by (@, shard) (\
                     redis_memory_used_bytes{valkey_cluster!=\"\", role=\"master\"} \
                     / redis_memory_max_bytes and on (@, valkey_pod) \
                     redis_instance_info{maxmemory_policy=\"noeviction\"}) >= 0.95 < Inf",
        summary: "The memory of shard {{ $labels.shard }} of @ is full",
        description: "Writes fail, or will in a moment. Reads are not affected.",
    },
    Alert {
        name: "ValkeyConnectionsRejected",
        severity: Warning,
        minutes: 5,
        expression: "max by (@, valkey_pod) \
                     (increase(redis_rejected_connections_total{valkey_cluster!=\"\"}[5m])) > 0",
        summary: "{{ $labels.valkey_namespace }}/{{ $labels.valkey_pod }} rejects connections",
        description: "It has as many clients as maxclients allows.",
    },
];

const CERTIFICATES: &[Alert] = &[
    Alert {
        name: "ValkeyCertificateExpiresSoon",
        severity: Warning,
        minutes: 60,
        expression: "min by (@) (valkey_operator_certificate_expires_timestamp_seconds - \
                     time()) / 86400 < 14 >= 2",
        summary: "The certificate of @ expires in {{ $value | printf \"%.0f\" }} days",
        description: "The Secret in spec.networking.tls.certificates.server.secretName has not been \
                      renewed. With cert-manager, see kubectl describe certificate. The nodes load a \
                      renewed Secret without a restart.",
    },
    Alert {
        name: "ValkeyCertificateExpiresNow",
        severity: Critical,
        minutes: 0,
        expression: "min by (@) (valkey_operator_certificate_expires_timestamp_seconds - time()) / 3600 < 48",
        summary: "The certificate of @ expires in {{ $value | printf \"%.0f\" }} hours",
        description: "After that, clients and nodes refuse new connections to each other. Renew the \
                      Secret in spec.networking.tls.certificates.server.secretName. The nodes load it \
                      within about a minute.",
    },
    Alert {
        name: "ValkeyCertificateRefused",
        severity: Warning,
        minutes: 5,
        expression: r#"max by (@) (valkey_operator_blocked{code="CertificateRefused"}) > 0"#,
        summary: "The new certificate of @ cannot be used",
        description: "The status of the ValkeyCluster has the reason. The nodes keep their current \
                      certificate.",
    },
];

// A backup is due while it runs, and while it waits for slots to move. Within the hour, one that
// fails is tried about ten times. The value is the age of the newest good backup, or 0 without one.
const BACKUPS: &[Alert] = &[
    Alert {
        name: "ValkeyBackupMissing",
        severity: Warning,
        minutes: 60,
        expression: "(time() - max by (@) (valkey_operator_last_backup_timestamp_seconds) \
                 or 0 * max by (@) (valkey_operator_backup_due)) \
                 and max by (@) (valkey_operator_backup_due) == 1",
        summary: "A backup of @ is overdue",
        description: "{{ if $value }}The newest good backup is {{ $value | humanizeDuration }} old.{{ else }}\
                  There is no good backup.{{ end }} The status of the ValkeyCluster has the reason.",
    },
    // The longest interval of the journal is a minute.
    Alert {
        name: "ValkeyJournalBehind",
        severity: Warning,
        minutes: 5,
        expression: "max by (@) (valkey_operator_journal_lag_seconds) > 90",
        summary: "The continuous backup of @ is behind",
        description: "The writes of the last {{ $value | humanizeDuration }} cannot be restored, and WAITAOF times out. \
                  The condition ContinuousBackupReady has the reason.",
    },
];

const OPERATOR: &[Alert] = &[
    Alert {
        name: "ValkeyOperatorNoLeader",
        severity: Critical,
        minutes: 2,
        expression: "absent(valkey_operator_leader == 1)",
        summary: "No Valkey operator is active",
        description: "Clusters serve on, but lost Pods are not replaced and changes are not applied.",
    },
    // Conflicts are part of normal work, and a standby does not lead.
    Alert {
        name: "ValkeyOperatorErrors",
        severity: Warning,
        minutes: 10,
        expression: "sum by (reason) \
                     (increase(valkey_operator_reconcile_errors_total{reason!~\"api_conflict|\
                     not_leading\"}[10m])) > 10",
        summary: "The Valkey operator fails again and again: {{ $labels.reason }}",
        description: "It cannot observe or change some clusters. Its log names them, with the error.",
    },
    Alert {
        name: "ValkeyNodeMetricsMissing",
        severity: Warning,
        minutes: 15,
        expression: "count(up{metrics_path=\"/metrics/nodes\"} == 0 \
                     and on (instance) valkey_operator_leader == 1)",
        summary: "Prometheus cannot scrape the metrics of the Valkey nodes",
        description: "The alerts about memory and connections are silent, and autoscalers have no data. \
                      The list of targets in Prometheus has the error.",
    },
];
