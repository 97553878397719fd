//! Alert definitions. No alert fires for a healthy cluster or during a planned change, such as an
//! upgrade, scaling or a worker drain.
//!
//! Each fault fires one alert: if it has several symptoms, the other alerts' expressions exclude it.
//! Expressions aggregate by the affected object's labels, so that an alert keeps firing across a leader
//! change.
//!
//! `minutes` is how long an expression must hold before the alert fires (`for` in Prometheus).
//!
//! `@` is a placeholder for the cluster. It expands to the cluster's labels in expressions, and to its
//! name in summaries and descriptions.

use super::rules::Alert;
use super::rules::AlertSeverity::{Critical, Warning};

/// The alerts, by Prometheus rule group.
pub const GROUPS: [(&str, &[Alert]); 5] = [
    ("valkey-clusters", CLUSTER_ALERTS),
    ("valkey-nodes", NODE_ALERTS),
    ("valkey-certificates", CERTIFICATE_ALERTS),
    ("valkey-backups", BACKUP_ALERTS),
    ("valkey-operator", OPERATOR_ALERTS),
];

const CLUSTER_ALERTS: &[Alert] = &[
    // The second clause is for a fence that trips while there is no leader, which only the standby reports.
    Alert {
        name: "ValkeyWritesFailing",
        severity: Critical,
        minutes: 1,
        expression: "max by (@, shard, reason) (valkey_operator_writes_failing) \
                     or on (@) label_replace(max by (@) (valkey_operator_fences_tripped) > 0, \
                     \"reason\", \"FenceTripped\", \"\", \"\")",
        summary: "Writes to @ are failing{{ with $labels.shard }} in shard {{ . }}{{ end }}: {{ $labels.reason }}",
        description: "Writes or their WAITAOF confirmations have been failing or stalling for a minute. Run kubectl \
                      valkey status for the details and the fix.",
    },
    Alert {
        name: "ValkeyRepeatedFailures",
        severity: Warning,
        minutes: 0,
        expression: "max by (@) (valkey_operator_recent_failures) >= 3",
        summary: "@ has had {{ $value }} crashes or unplanned failovers in the last hour",
        description: "Each failure may have lost the latest writes. Run kubectl valkey status for their causes and \
                      workers.",
    },
    // A new leader may count a loss before it is first scraped, in which case `increase` sees no change. The
    // second clause therefore matches a new series with a non-zero value.
    Alert {
        name: "ValkeyShardDataLost",
        severity: Critical,
        minutes: 0,
        expression: "max by (@) (increase(valkey_operator_shards_lost_total[15m]) > 0 \
                     or valkey_operator_shards_lost_total > 0 \
                     unless max_over_time(valkey_operator_shards_lost_total[60m] offset 15m))",
        summary: "A shard in @ has lost data",
        description: "The shard either lost all its copies and restarted empty, or lost its latest writes in \
                      a failover. Check status.lastLoss for details and the backup to restore.",
    },
    // During a large cluster's upgrade, some Pod is always pending, so only fire if the number of ready Pods is not
    // changing.
    Alert {
        name: "ValkeyPodPending",
        severity: Warning,
        minutes: 10,
        expression: "max by (@) (valkey_operator_members{state=\"pending\"} \
                     or valkey_operator_blocked{code=\"NoWorker\"}) > 0 \
                     and max by (@) \
                     (changes(valkey_operator_members{state=\"ready\"}[5m])) == 0 \
                     unless max by (@) (valkey_operator_shards{state=\"lost\"}) > 0",
        summary: "{{ $value }} Pods in @ cannot start",
        description: "They cannot be scheduled, or an image cannot be pulled. The other Pods keep serving, \
                      but a change or repair is incomplete.",
    },
    // The operator moves a replica after 30 s of lag, so this mostly fires if that is impossible or has not helped.
    Alert {
        name: "ValkeyReplicaLagging",
        severity: Warning,
        minutes: 2,
        expression: "max by (@, shard, valkey_pod, worker) (valkey_operator_replication_lag_seconds) > 10",
        summary: "{{ $labels.valkey_namespace }}/{{ $labels.valkey_pod }} on {{ $labels.worker }} is lagging",
        description: "It lacks the writes of the last {{ $value | humanizeDuration }}, which a failover would lose. \
                      Check the ValkeyCluster status for the primary's worker, and the network between the two.",
    },
    // Wait 30 minutes before firing, because a large shard's initial sync can take many minutes.
    Alert {
        name: "ValkeyReplicasMissing",
        severity: Warning,
        minutes: 30,
        expression: "max by (@) (valkey_operator_shards{state=\"short\"}) > 0 \
                     unless max by (@) (valkey_operator_members{state=\"pending\"}) > 0 \
                     unless max by (@) (valkey_operator_replication_lag_seconds) > 10",
        summary: "{{ $value }} shards in @ have too few replicas in sync",
        description: "The shards are still serving, but another node failure could cause data loss.",
    },
    // A failing step is retried at least every 30 s and does not count as blocked during a retry.
    // `max_over_time` bridges those gaps.
    Alert {
        name: "ValkeyChangeBlocked",
        severity: Warning,
        minutes: 15,
        expression: "max by (@, code) \
                     (max_over_time(valkey_operator_blocked{code=~\"AddressInUse|BackingOff|CrashLoop|\
                     CredentialsLost|ForeignOperator|MigrationFailed|NotEmpty|PrimariesUneven|\
                     RestoreFailed|SettingRefused|Unseen|UserRefused|WouldNotFit\"}[2m])) > 0",
        summary: "A change to @ is blocked: {{ $labels.code }}",
        description: "The cluster keeps serving, but shards waiting for a restore stay closed to clients. \
                      Check the ValkeyCluster status for the reason and the fix.",
    },
    // A planned change may take hours, so do not fire while slots are migrating or members are changing.
    Alert {
        name: "ValkeyClusterNotReady",
        severity: Warning,
        minutes: 60,
        expression: "max by (@) (valkey_operator_condition{condition=\"Ready\"}) == 0 \
                     unless max by (@) (increase(valkey_operator_migrated_slots_total[15m])) > 0 \
                     unless max by (@) (changes(valkey_operator_members{state=\"ready\"}[15m])) > 0 \
                     unless max by (@) (ALERTS{alertstate=\"firing\", alertname=~\"ValkeyWritesFailing|\
                     ValkeyPodPending|ValkeyReplicasMissing|ValkeyChangeBlocked|\
                     ValkeyReplicaLagging|ValkeyCertificateRefused\"})",
        summary: "@ is not Ready and is not making progress",
        description: "No other alert explains this. Check the ValkeyCluster's Ready condition.",
    },
    // The operator's remedies usually end the pressure within a minute or two, but it may return just as quickly.
    Alert {
        name: "ValkeyMemoryPressure",
        severity: Warning,
        minutes: 5,
        expression: r#"max by (@) (max_over_time(valkey_operator_condition{condition="MemoryPressure"}[2m])) == 1"#,
        summary: "Nodes in @ are close to their memory limit",
        description: "The operator defragments or replaces them, and lowers maxmemory as a last resort. Raise \
                      spec.resources.limits.memory if this persists.",
    },
    Alert {
        name: "ValkeyClusterPaused",
        severity: Warning,
        minutes: 1440,
        expression: r#"max by (@) (valkey_operator_condition{condition="Paused"}) == 1"#,
        summary: "@ is still paused",
        description: "Repairs and backups are suspended. Resume the cluster when maintenance is complete.",
    },
    // Fires for a cluster that was reported within the last day and then disappeared without being
    // deleted. It requires a leader, because otherwise every cluster would match.
    Alert {
        name: "ValkeyClusterUnmanaged",
        severity: Warning,
        minutes: 15,
        expression: "max by (@) (max_over_time(valkey_operator_condition{condition=\"Ready\"}[1440m])) \
                     unless max by (@) (valkey_operator_condition{condition=\"Ready\"}) \
                     unless max by (@) (max_over_time(valkey_operator_cluster_deleted[1440m])) \
                     and on () valkey_operator_leader == 1",
        summary: "@ is no longer managed by an operator",
        description: "The cluster keeps serving, but lost Pods are not replaced and its other alerts cannot \
                      fire. Check that its operator is running and watching its namespace.",
    },
];

// Other redis_exporter instances use the same metric names, so filter on our `valkey_cluster` label.
const NODE_ALERTS: &[Alert] = &[
    // A `volatile-*` policy only evicts keys with a TTL, so it is no help if hardly any key has one.
    Alert {
        name: "ValkeyMemoryNearlyFull",
        severity: Warning,
        minutes: 10,
        expression: "max by (@, shard) (\
                     redis_memory_used_bytes{valkey_cluster!=\"\", role=\"master\"} \
                     / redis_memory_max_bytes and on (@, valkey_pod) (\
                     redis_instance_info{maxmemory_policy=\"noeviction\"} \
                     or redis_instance_info{maxmemory_policy=~\"volatile-.*\"} and on (@, valkey_pod) \
                     sum by (@, valkey_pod) (10 * redis_db_keys_expiring - redis_db_keys) < 0)) > 0.85 < Inf \
                     unless on (@, shard) valkey_operator_writes_failing{reason=\"MemoryFull\"}",
        summary: "Shard {{ $labels.shard }} of @ is using {{ $value | humanizePercentage }} of its memory",
        description: "Its maxmemory-policy can evict few keys or none, so writes will fail once memory is full.",
    },
    // The window is shorter than the wait, so a single burst does not fire.
    Alert {
        name: "ValkeyLoginsFailing",
        severity: Warning,
        minutes: 3,
        expression: "sum by (@) (increase(redis_acl_access_denied_auth_total{valkey_cluster!=\"\"}[2m])) > 5",
        summary: "Logins to @ keep failing",
        description: "A client is using a wrong or outdated password. Run kubectl valkey top for its user and address.",
    },
    Alert {
        name: "ValkeyConnectionsRejected",
        severity: Warning,
        minutes: 5,
        expression: "max by (@, valkey_pod) \
                     (increase(redis_rejected_connections_total{valkey_cluster!=\"\"}[5m])) > 0",
        summary: "{{ $labels.valkey_namespace }}/{{ $labels.valkey_pod }} is rejecting connections",
        description: "The node has reached its maxclients limit.",
    },
];

const CERTIFICATE_ALERTS: &[Alert] = &[
    Alert {
        name: "ValkeyCertificateExpiresSoon",
        severity: Warning,
        minutes: 60,
        expression: "min by (@) (valkey_operator_certificate_expires_timestamp_seconds - \
                     time()) / 86400 < 14 >= 2",
        summary: "The certificate for @ expires in {{ $value | printf \"%.0f\" }} days",
        description: "The Secret in spec.networking.tls.certificates.server.secretName has not been \
                      renewed. With cert-manager, see kubectl describe certificate. The nodes load a \
                      renewed Secret without a restart.",
    },
    Alert {
        name: "ValkeyCertificateExpiresNow",
        severity: Critical,
        minutes: 0,
        expression: "min by (@) (valkey_operator_certificate_expires_timestamp_seconds - time()) / 3600 < 48",
        summary: "The certificate for @ expires in {{ $value | printf \"%.0f\" }} hours",
        description: "Once it expires, new connections from clients and between nodes will fail. Renew the \
                      Secret in spec.networking.tls.certificates.server.secretName. The nodes reload it in \
                      about a minute.",
    },
    Alert {
        name: "ValkeyCertificateRefused",
        severity: Warning,
        minutes: 5,
        expression: r#"max by (@) (valkey_operator_blocked{code="CertificateRefused"}) > 0"#,
        summary: "The new certificate for @ cannot be used",
        description: "The nodes keep their current certificate. Check the ValkeyCluster status for the \
                      reason.",
    },
];

// `ValkeyBackupMissing` waits an hour, because a backup counts as due while it is running or waiting for a slot
// migration. By then, a failing backup has been attempted about ten times. The alert's value is the age of the last
// successful backup, or 0 if there is none.
const BACKUP_ALERTS: &[Alert] = &[
    Alert {
        name: "ValkeyBackupMissing",
        severity: Warning,
        minutes: 60,
        expression: "(time() - max by (@) (valkey_operator_last_backup_timestamp_seconds) \
                 or 0 * max by (@) (valkey_operator_backup_due)) \
                 and max by (@) (valkey_operator_backup_due) == 1",
        summary: "A backup of @ is overdue",
        description: "{{ if $value }}The last successful backup is {{ $value | humanizeDuration }} \
                      old.{{ else }}There is no successful backup.{{ end }} Check the ValkeyCluster status \
                      for the reason.",
    },
    // The 90 s threshold is above the longest upload interval (one minute), so a healthy journal never reaches it.
    Alert {
        name: "ValkeyJournalBehind",
        severity: Warning,
        minutes: 5,
        expression: "max by (@) (valkey_operator_journal_lag_seconds) > 90 \
                     unless on (@) valkey_operator_writes_failing{reason=\"WritesUnconfirmed\"}",
        summary: "Continuous backup of @ is lagging",
        description: "Writes from the last {{ $value | humanizeDuration }} cannot be restored, and WAITAOF \
                      times out. Check the ContinuousBackupReady condition.",
    },
    Alert {
        name: "ValkeyBackupDamaged",
        severity: Warning,
        minutes: 0,
        expression: "max by (@) (valkey_operator_backup_damaged) == 1",
        summary: "A backup of @ has failed its verification",
        description: "The operator replaces a damaged backup, and keeps the last good one. Run kubectl valkey status, \
                      and find out what modified the storage.",
    },
];

const OPERATOR_ALERTS: &[Alert] = &[
    Alert {
        name: "ValkeyOperatorNoLeader",
        severity: Critical,
        minutes: 2,
        expression: "absent(valkey_operator_leader == 1)",
        summary: "No Valkey operator is active",
        description: "Clusters keep serving, but lost Pods are not replaced and changes are not applied.",
    },
    // Excludes `api_conflict` errors, which are routine, and `not_leading` errors, which are expected on a standby.
    Alert {
        name: "ValkeyOperatorErrors",
        severity: Warning,
        minutes: 10,
        expression: "sum by (reason) \
                     (increase(valkey_operator_reconcile_errors_total{reason!~\"api_conflict|\
                     not_leading\"}[10m])) > 10",
        summary: "The Valkey operator keeps failing to reconcile: {{ $labels.reason }}",
        description: "It cannot observe or update some clusters. Check its log for their names and errors.",
    },
    Alert {
        name: "ValkeyNodeMetricsMissing",
        severity: Warning,
        minutes: 15,
        expression: "count(up{metrics_path=\"/metrics/nodes\"} == 0 \
                     and on (instance) valkey_operator_leader == 1)",
        summary: "Prometheus cannot scrape Valkey node metrics",
        description: "Memory, login and connection alerts cannot fire, and autoscalers have no data. Check the \
                      Prometheus targets page for the error.",
    },
];
