groups:
- name: valkey-clusters
  rules:
  - alert: ValkeyShardDown
    annotations:
      description: >-
        Their keys can be neither read nor written. The status of the ValkeyCluster
        names the shards and the reason.
      runbook_url: docs/runbooks/ValkeyShardDown.md
      summary: "{{ $value }} shards of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} have no primary"
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (valkey_operator_shards{state="lost"}) > 0
    for: 1m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: critical
  - alert: ValkeyShardDataLost
    annotations:
      description: >-
        All copies of the shard were lost, and it has started again without keys; or
        its last writes were lost in a failover. status.lastLoss says which, and names the
        backup to restore.
      runbook_url: docs/runbooks/ValkeyShardDataLost.md
      summary: >-
        A shard of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} has lost
        its data
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (increase(valkey_operator_shards_lost_total[15m]) > 0 or valkey_operator_shards_lost_total > 0 unless
      max_over_time(valkey_operator_shards_lost_total[60m] offset 15m))
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: critical
  - alert: ValkeyPodPending
    annotations:
      description: >-
        No worker can take them, or an image cannot be pulled. The other members serve
        on, but a change or a repair is not complete.
      runbook_url: docs/runbooks/ValkeyPodPending.md
      summary: "{{ $value }} Pods of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} do not start"
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (valkey_operator_members{state="pending"} or valkey_operator_blocked{code="NoWorker"}) > 0 and max by
      (valkey_namespace, valkey_cluster) (changes(valkey_operator_members{state="ready"}[5m])) == 0
      unless max by (valkey_namespace, valkey_cluster)
      (valkey_operator_shards{state="lost"}) > 0
    for: 10m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyReplicasMissing
    annotations:
      description: The shards serve, but the failure of another node may lose their data.
      runbook_url: docs/runbooks/ValkeyReplicasMissing.md
      summary: "{{ $value }} shards of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} have too few replicas in sync"
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (valkey_operator_shards{state="short"}) > 0 unless max by (valkey_namespace, valkey_cluster)
      (valkey_operator_members{state="pending"}) > 0
    for: 30m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyChangeBlocked
    annotations:
      description: >-
        The cluster serves on as it was; shards that wait for a restore stay closed.
        The status of the ValkeyCluster has the reason and what to correct.
      runbook_url: docs/runbooks/ValkeyChangeBlocked.md
      summary: "A change of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} is blocked: {{ $labels.code }}"
    expr: >-
      max by (valkey_namespace, valkey_cluster, code)
      (max_over_time(valkey_operator_blocked{code=~"AddressInUse|BackingOff|CrashLoop|CredentialsLost|ForeignOperator|MigrationFailed|NotEmpty|PrimariesUneven|RestoreFailed|SettingRefused|Unseen|UserRefused|WouldNotFit"}[2m])) > 0
    for: 15m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyClusterNotReady
    annotations:
      description: >-
        No other alert explains it. The condition Ready of the ValkeyCluster has the
        reason.
      runbook_url: docs/runbooks/ValkeyClusterNotReady.md
      summary: "{{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} is not Ready and makes no progress"
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (valkey_operator_condition{condition="Ready"}) == 0 unless max by (valkey_namespace, valkey_cluster)
      (increase(valkey_operator_migrated_slots_total[15m])) > 0 unless max by (valkey_namespace,
      valkey_cluster) (changes(valkey_operator_members{state="ready"}[15m])) > 0 unless max by
      (valkey_namespace, valkey_cluster) (ALERTS{alertstate="firing",
      alertname=~"ValkeyShardDown|ValkeyPodPending|ValkeyReplicasMissing|ValkeyChangeBlocked|ValkeyMemoryFull|ValkeyCertificateRefused"})
    for: 60m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyClusterPaused
    annotations:
      description: >-
        The operator neither repairs it nor backs it up. Resume it when your work is
        done.
      runbook_url: docs/runbooks/ValkeyClusterPaused.md
      summary: "{{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} is still paused"
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (valkey_operator_condition{condition="Paused"}) == 1
    for: 1440m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyClusterUnmanaged
    annotations:
      description: >-
        It serves on, but lost Pods are not replaced and its other alerts are silent.
        Check that its operator runs and watches its namespace.
      runbook_url: docs/runbooks/ValkeyClusterUnmanaged.md
      summary: >-
        No operator manages {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }}
        any more
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (max_over_time(valkey_operator_condition{condition="Ready"}[1440m])) unless max by (valkey_namespace, valkey_cluster)
      (valkey_operator_condition{condition="Ready"}) unless max by (valkey_namespace,
      valkey_cluster) (max_over_time(valkey_operator_cluster_deleted[1440m])) and on ()
      valkey_operator_leader == 1
    for: 15m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
- name: valkey-nodes
  rules:
  - alert: ValkeyMemoryNearlyFull
    annotations:
      description: "Its maxmemory-policy is noeviction: writes fail as soon as the memory is full."
      runbook_url: docs/runbooks/ValkeyMemoryNearlyFull.md
      summary: >-
        Shard {{ $labels.shard }} of {{ $labels.valkey_namespace }}/{{
        $labels.valkey_cluster }} uses {{ $value | humanizePercentage }} of its memory
    expr: >-
      max by (valkey_namespace, valkey_cluster, shard)
      (redis_memory_used_bytes{valkey_cluster!="", role="master"} / redis_memory_max_bytes and on (valkey_namespace,
      valkey_cluster, valkey_pod) redis_instance_info{maxmemory_policy="noeviction"}) >
      ${ValkeyMemoryNearlyFull} < ${ValkeyMemoryFull}
    for: 10m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyMemoryFull
    annotations:
      description: Writes fail, or will in a moment. Reads are not affected.
      runbook_url: docs/runbooks/ValkeyMemoryFull.md
      summary: >-
        The memory of shard {{ $labels.shard }} of {{ $labels.valkey_namespace }}/{{
        $labels.valkey_cluster }} is full
    expr: >-
      max by (valkey_namespace, valkey_cluster, shard)
      (redis_memory_used_bytes{valkey_cluster!="", role="master"} / redis_memory_max_bytes and on (valkey_namespace,
      valkey_cluster, valkey_pod) redis_instance_info{maxmemory_policy="noeviction"})
      >= ${ValkeyMemoryFull} < Inf
    for: 2m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: critical
  - alert: ValkeyConnectionsRejected
    annotations:
      description: It has as many clients as maxclients allows.
      runbook_url: docs/runbooks/ValkeyConnectionsRejected.md
      summary: "{{ $labels.valkey_namespace }}/{{ $labels.valkey_pod }} rejects connections"
    expr: >-
      max by (valkey_namespace, valkey_cluster, valkey_pod)
      (increase(redis_rejected_connections_total{valkey_cluster!=""}[5m])) > 0
    for: 5m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      pod: "{{ $labels.valkey_pod }}"
      severity: warning
- name: valkey-certificates
  rules:
  - alert: ValkeyCertificateExpiresSoon
    annotations:
      description: >-
        The Secret in spec.networking.tls.certificates.server.secretName has not been
        renewed. With cert-manager, see kubectl describe certificate. The nodes load a
        renewed Secret without a restart.
      runbook_url: docs/runbooks/ValkeyCertificateExpiresSoon.md
      summary: >-
        The certificate of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }}
        expires in {{ $value | printf "%.0f" }} days
    expr: >-
      min by (valkey_namespace, valkey_cluster)
      (valkey_operator_certificate_expires_timestamp_seconds - time()) / 86400 < ${ValkeyCertificateExpiresSoon} >= 2
    for: 60m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyCertificateExpiresNow
    annotations:
      description: >-
        After that, clients and nodes refuse new connections to each other. Renew the
        Secret in spec.networking.tls.certificates.server.secretName. The nodes load it
        within about a minute.
      runbook_url: docs/runbooks/ValkeyCertificateExpiresNow.md
      summary: >-
        The certificate of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }}
        expires in {{ $value | printf "%.0f" }} hours
    expr: >-
      min by (valkey_namespace, valkey_cluster)
      (valkey_operator_certificate_expires_timestamp_seconds - time()) / 3600 < 48
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: critical
  - alert: ValkeyCertificateRefused
    annotations:
      description: >-
        The status of the ValkeyCluster has the reason. The nodes keep their current
        certificate.
      runbook_url: docs/runbooks/ValkeyCertificateRefused.md
      summary: >-
        The new certificate of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster
        }} cannot be used
    expr: >-
      max by (valkey_namespace, valkey_cluster)
      (valkey_operator_blocked{code="CertificateRefused"}) > 0
    for: 5m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
- name: valkey-backups
  rules:
  - alert: ValkeyBackupMissing
    annotations:
      description: "{{ if $value }}The newest good backup is {{ $value | humanizeDuration }} old.{{ else }}There is no good backup.{{ end }} The status of the ValkeyCluster has the reason."
      runbook_url: docs/runbooks/ValkeyBackupMissing.md
      summary: >-
        A backup of {{ $labels.valkey_namespace }}/{{ $labels.valkey_cluster }} is
        overdue
    expr: >-
      (time() - max by (valkey_namespace, valkey_cluster)
      (valkey_operator_last_backup_timestamp_seconds) or 0 * max by (valkey_namespace, valkey_cluster)
      (valkey_operator_backup_due)) and max by (valkey_namespace, valkey_cluster)
      (valkey_operator_backup_due) == 1
    for: 60m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
  - alert: ValkeyJournalBehind
    annotations:
      description: >-
        The writes of the last {{ $value | humanizeDuration }} cannot be restored, and
        WAITAOF times out. The condition ContinuousBackupReady has the reason.
      runbook_url: docs/runbooks/ValkeyJournalBehind.md
      summary: >-
        The continuous backup of {{ $labels.valkey_namespace }}/{{
        $labels.valkey_cluster }} is behind
    expr: >-
      max by (valkey_namespace, valkey_cluster) (valkey_operator_journal_lag_seconds)
      > 90
    for: 5m
    labels:
      cluster: "{{ $labels.valkey_cluster }}"
      namespace: "{{ $labels.valkey_namespace }}"
      severity: warning
- name: valkey-operator
  rules:
  - alert: ValkeyOperatorNoLeader
    annotations:
      description: Clusters serve on, but lost Pods are not replaced and changes are not applied.
      runbook_url: docs/runbooks/ValkeyOperatorNoLeader.md
      summary: No Valkey operator is active
    expr: absent(valkey_operator_leader == 1)
    for: 2m
    labels:
      severity: critical
  - alert: ValkeyOperatorErrors
    annotations:
      description: It cannot observe or change some clusters. Its log names them, with the error.
      runbook_url: docs/runbooks/ValkeyOperatorErrors.md
      summary: "The Valkey operator fails again and again: {{ $labels.reason }}"
    expr: >-
      sum by (reason)
      (increase(valkey_operator_reconcile_errors_total{reason!~"api_conflict|not_leading"}[10m])) > ${ValkeyOperatorErrors}
    for: 10m
    labels:
      severity: warning
  - alert: ValkeyNodeMetricsMissing
    annotations:
      description: >-
        The alerts about memory and connections are silent, and autoscalers have no
        data. The list of targets in Prometheus has the error.
      runbook_url: docs/runbooks/ValkeyNodeMetricsMissing.md
      summary: Prometheus cannot scrape the metrics of the Valkey nodes
    expr: >-
      count(up{metrics_path="/metrics/nodes"} == 0 and on (instance)
      valkey_operator_leader == 1)
    for: 15m
    labels:
      severity: warning
