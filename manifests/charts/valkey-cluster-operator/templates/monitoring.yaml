{{- if $.Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
spec:
  endpoints:
  - honorLabels: true
    interval: 30s
    path: /metrics
    port: metrics
  - honorLabels: true
    interval: 30s
    metricRelabelings:
    - sourceLabels:
      - pod
      targetLabel: instance
    path: /metrics/nodes
    port: metrics
  selector:
    matchLabels:
      valkey.io/operator: valkey-cluster-operator
{{- end }}
{{- if $.Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
spec:
  groups:
  - name: valkey-clusters
    rules:
    - alert: ValkeyShardDown
      annotations:
        description: >-
          Their keys can be neither read nor written. The status of the ValkeyCluster
          names the shards and the reason.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyShardDown.md
        summary: "{{ "{{" }} $value }} shards of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} have no primary"
      expr: max by (namespace, cluster) (valkey_operator_shards{state="lost"}) > 0
      for: 1m
      labels:
        severity: critical
    - alert: ValkeyShardDataLost
      annotations:
        description: >-
          All copies of the shard were lost, and it has started again without keys; or
          only a stale copy was left. Load the missing data again.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyShardDataLost.md
        summary: A shard of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} has lost its data
      expr: >-
        max by (namespace, cluster) (increase(valkey_operator_shards_lost_total[15m]) >
        0 or valkey_operator_shards_lost_total > 0 unless
        max_over_time(valkey_operator_shards_lost_total[60m] offset 15m))
      labels:
        severity: critical
    - alert: ValkeyPodPending
      annotations:
        description: >-
          No worker can take them, or an image cannot be pulled. The other members serve
          on, but a change or a repair is not complete.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyPodPending.md
        summary: "{{ "{{" }} $value }} Pods of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} do not start"
      expr: >-
        max by (namespace, cluster) (valkey_operator_members{state="pending"} or
        valkey_operator_blocked{code="NoWorker"}) > 0 and max by (namespace, cluster)
        (changes(valkey_operator_members{state="ready"}[5m])) == 0 unless max by (namespace,
        cluster) (valkey_operator_shards{state="lost"}) > 0
      for: 10m
      labels:
        severity: warning
    - alert: ValkeyReplicasMissing
      annotations:
        description: The shards serve, but the failure of another node may lose their data.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyReplicasMissing.md
        summary: "{{ "{{" }} $value }} shards of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} have too few replicas in sync"
      expr: >-
        max by (namespace, cluster) (valkey_operator_shards{state="short"}) > 0 unless
        max by (namespace, cluster) (valkey_operator_members{state="pending"}) > 0
      for: 30m
      labels:
        severity: warning
    - alert: ValkeyChangeBlocked
      annotations:
        description: >-
          The cluster serves on as it was. The status of the ValkeyCluster has the reason
          and what to correct.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyChangeBlocked.md
        summary: "A change of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} is blocked: {{ "{{" }} $labels.code }}"
      expr: >-
        max by (namespace, cluster, code)
        (max_over_time(valkey_operator_blocked{code=~"AddressInUse|BackingOff|CrashLoop|CredentialsLost|ForeignOperator|MigrationFailed|NotEmpty|PrimariesUneven|SettingRefused|Unseen|UserRefused|WouldNotFit"}[2m])) > 0
      for: 15m
      labels:
        severity: warning
  - name: valkey-nodes
    rules:
    - alert: ValkeyMemoryNearlyFull
      annotations:
        description: "Its maxmemory-policy is noeviction: writes fail as soon as the memory is full."
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyMemoryNearlyFull.md
        summary: >-
          Shard {{ "{{" }} $labels.shard }} of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} uses
          {{ "{{" }} $value | humanizePercentage }} of its memory
      expr: >-
        max by (namespace, cluster, shard) (redis_memory_used_bytes{role="master"} /
        redis_memory_max_bytes and on (namespace, pod)
        redis_instance_info{maxmemory_policy="noeviction"}) > 0.85 < 0.95
      for: 10m
      labels:
        severity: warning
    - alert: ValkeyMemoryFull
      annotations:
        description: Writes fail, or will in a moment. Reads are not affected.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyMemoryFull.md
        summary: >-
          The memory of shard {{ "{{" }} $labels.shard }} of {{ "{{" }} $labels.namespace }}/{{ "{{" }}
          $labels.cluster }} is full
      expr: >-
        max by (namespace, cluster, shard) (redis_memory_used_bytes{role="master"} /
        redis_memory_max_bytes and on (namespace, pod)
        redis_instance_info{maxmemory_policy="noeviction"}) >= 0.95 < Inf
      for: 2m
      labels:
        severity: critical
    - alert: ValkeyConnectionsRejected
      annotations:
        description: It has as many clients as maxclients allows.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyConnectionsRejected.md
        summary: "{{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.pod }} rejects connections"
      expr: >-
        max by (namespace, cluster, pod)
        (increase(redis_rejected_connections_total[5m])) > 0
      for: 5m
      labels:
        severity: warning
  - name: valkey-certificates
    rules:
    - alert: ValkeyCertificateExpiresSoon
      annotations:
        description: >-
          The Secret in spec.networking.tls.certificates.server.secretName has not been
          renewed. With cert-manager, see kubectl describe certificate. The nodes load a
          renewed Secret without a restart.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyCertificateExpiresSoon.md
        summary: >-
          The certificate of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} expires in {{ "{{" }}
          $value | printf "%.0f" }} days
      expr: >-
        min by (namespace, cluster)
        (valkey_operator_certificate_expires_timestamp_seconds - time()) / 86400 < 14 >= 2
      for: 60m
      labels:
        severity: warning
    - alert: ValkeyCertificateExpiresNow
      annotations:
        description: >-
          After that, clients and nodes refuse new connections to each other. Renew the
          Secret in spec.networking.tls.certificates.server.secretName. The nodes load it
          within about a minute.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyCertificateExpiresNow.md
        summary: >-
          The certificate of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} expires in {{ "{{" }}
          $value | printf "%.0f" }} hours
      expr: >-
        min by (namespace, cluster)
        (valkey_operator_certificate_expires_timestamp_seconds - time()) / 3600 < 48
      labels:
        severity: critical
    - alert: ValkeyCertificateRefused
      annotations:
        description: >-
          The status of the ValkeyCluster has the reason. The nodes keep their current
          certificate.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyCertificateRefused.md
        summary: >-
          The new certificate of {{ "{{" }} $labels.namespace }}/{{ "{{" }} $labels.cluster }} cannot be
          used
      expr: >-
        max by (namespace, cluster)
        (valkey_operator_blocked{code="CertificateRefused"}) > 0
      for: 5m
      labels:
        severity: warning
  - name: valkey-operator
    rules:
    - alert: ValkeyOperatorNoLeader
      annotations:
        description: Clusters serve on, but lost Pods are not replaced and changes are not applied.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyOperatorNoLeader.md
        summary: No Valkey operator is active
      expr: absent(valkey_operator_leader == 1)
      for: 2m
      labels:
        severity: critical
    - alert: ValkeyOperatorErrors
      annotations:
        description: It cannot observe or change some clusters. Its log names them, with the error.
        runbook_url: >-
          https://github.com/OWNER/valkey-cluster-operator/blob/main/docs/runbooks/ValkeyOperatorErrors.md
        summary: "The Valkey operator fails again and again: {{ "{{" }} $labels.reason }}"
      expr: >-
        sum by (reason)
        (increase(valkey_operator_reconcile_errors_total{reason!~"api_conflict|not_leading"}[10m])) > 10
      for: 10m
      labels:
        severity: warning
{{- end }}
{{- if $.Values.monitoring.dashboards }}
---
apiVersion: v1
data:
  valkey-fleet.json: |-
    {
      "description": "All clusters of the Valkey Cluster operator, and the operator itself",
      "editable": true,
      "graphTooltip": 1,
      "panels": [
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 0
          },
          "id": 1,
          "panels": [],
          "title": "Clusters",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Complete: every shard has a primary and all its replicas in sync",
          "fieldConfig": {
            "defaults": {
              "custom": {},
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 4,
            "w": 12,
            "x": 0,
            "y": 1
          },
          "id": 2,
          "options": {
            "colorMode": "none",
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "textMode": "value_and_name"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "count(max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state=\"ready\"}) > 0 unless max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state!=\"ready\"}) > 0) or vector(0)",
              "legendFormat": "complete",
              "range": true,
              "refId": "A"
            },
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "count(max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state=\"short\"}) > 0 unless max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state=\"lost\"}) > 0) or vector(0)",
              "legendFormat": "short of replicas",
              "range": true,
              "refId": "B"
            },
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "count(max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state=\"lost\"}) > 0) or vector(0)",
              "legendFormat": "shard down",
              "range": true,
              "refId": "C"
            },
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "count(max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\"}) == 0) or vector(0)",
              "legendFormat": "not formed",
              "range": true,
              "refId": "D"
            }
          ],
          "title": "Clusters by state",
          "type": "stat"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Members of all selected clusters",
          "fieldConfig": {
            "defaults": {
              "custom": {},
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 4,
            "w": 12,
            "x": 12,
            "y": 1
          },
          "id": 3,
          "options": {
            "colorMode": "none",
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "textMode": "value_and_name"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (state) (valkey_operator_members{namespace=~\"$namespace\", cluster=~\"$cluster\"})",
              "legendFormat": "{{ "{{" }}state}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Pods by state",
          "type": "stat"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Their keys can be neither read nor written",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 5
          },
          "id": 4,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state=\"lost\"})",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Shards without a primary",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "They serve, with fewer replicas in sync than the spec asks for",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 5
          },
          "id": 5,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\", state=\"short\"})",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Shards short of replicas",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Pending, joining, silent, ended or leaving",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 5
          },
          "id": 6,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (namespace, cluster) (valkey_operator_members{namespace=~\"$namespace\", cluster=~\"$cluster\", state!=\"ready\"})",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Pods that are not ready",
          "type": "timeseries"
        },
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 13
          },
          "id": 7,
          "panels": [],
          "title": "Load",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Commands in a second, on all nodes of a cluster",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "ops"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 14
          },
          "id": 8,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (namespace, cluster) (rate(redis_commands_processed_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Commands",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Memory that the primaries use: the data once",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "bytes"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 14
          },
          "id": 9,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (namespace, cluster) (redis_memory_used_bytes{namespace=~\"$namespace\", cluster=~\"$cluster\", role=\"master\"})",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Memory",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Used memory of the fullest primary of each cluster, as a share of maxmemory",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "percentunit"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 14
          },
          "id": 10,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (namespace, cluster) (redis_memory_used_bytes{namespace=~\"$namespace\", cluster=~\"$cluster\", role=\"master\"} / (redis_memory_max_bytes > 0))",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Fullest shard",
          "type": "timeseries"
        },
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 22
          },
          "id": 11,
          "panels": [],
          "title": "Changes",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Steps that the operator has carried out, by reason: Upgrade, Scale, Evacuate, Repair, …",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 23
          },
          "id": 12,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (why) (increase(valkey_operator_steps_total{outcome=\"done\"}[$__rate_interval]))",
              "legendFormat": "{{ "{{" }}why}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Operations",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "What the operator does not do at present, by reason",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 23
          },
          "id": 13,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (namespace, cluster, code) (valkey_operator_blocked{namespace=~\"$namespace\", cluster=~\"$cluster\"}) or label_replace(sum by (namespace, cluster) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\"}) * 0, \"code\", \"none\", \"\", \"\")",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}} {{ "{{" }}code}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Blocked steps",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Replicas that replaced a dead primary",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 23
          },
          "id": 14,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (namespace, cluster) (increase(valkey_operator_forced_failovers_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "{{ "{{" }}namespace}}/{{ "{{" }}cluster}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Forced failovers",
          "type": "timeseries"
        },
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 31
          },
          "id": 15,
          "panels": [],
          "title": "Operator",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Exactly one Pod leads",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 80
              },
              "mappings": [
                {
                  "options": {
                    "0": {
                      "color": "text",
                      "text": "standby"
                    },
                    "1": {
                      "color": "green",
                      "text": "leader"
                    }
                  },
                  "type": "value"
                }
              ],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 32
          },
          "id": 16,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "mergeValues": true,
            "showValue": "never"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (pod) (valkey_operator_leader)",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Leader",
          "type": "state-timeline"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "By reason. Names that begin with api_ are failed requests to the API server",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 32
          },
          "id": 17,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (reason) (increase(valkey_operator_reconcile_errors_total{reason!=\"not_leading\"}[$__rate_interval])) or label_replace(vector(0), \"reason\", \"none\", \"\", \"\")",
              "legendFormat": "{{ "{{" }}reason}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Failed passes",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "99 of 100 passes over a cluster are quicker",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "s"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 32
          },
          "id": 18,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "histogram_quantile(0.99, sum by (le, part) (rate(valkey_operator_reconcile_part_duration_seconds_bucket[$__rate_interval])))",
              "legendFormat": "{{ "{{" }}part}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Duration of a pass",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Passes over a cluster in a second",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "ops"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 40
          },
          "id": 19,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (pod) (rate(valkey_operator_reconciles_total[$__rate_interval]))",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Passes",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Processors that the operator uses",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 40
          },
          "id": 20,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (pod) (rate(process_cpu_seconds_total[$__rate_interval]) and on (job, instance) valkey_operator_build_info)",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Processor time",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Resident memory",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "bytes"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 40
          },
          "id": 21,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (pod) (process_resident_memory_bytes and on (job, instance) valkey_operator_build_info)",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Memory of the operator",
          "type": "timeseries"
        }
      ],
      "refresh": "30s",
      "schemaVersion": 38,
      "tags": [
        "valkey"
      ],
      "templating": {
        "list": [
          {
            "current": {},
            "label": "data source",
            "name": "datasource",
            "query": "prometheus",
            "type": "datasource"
          },
          {
            "current": {
              "text": "All",
              "value": "$__all"
            },
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "definition": "label_values(valkey_operator_shards, namespace)",
            "includeAll": true,
            "label": "namespace",
            "multi": true,
            "name": "namespace",
            "query": {
              "query": "label_values(valkey_operator_shards, namespace)",
              "refId": "namespace"
            },
            "refresh": 2,
            "sort": 1,
            "type": "query"
          },
          {
            "current": {
              "text": "All",
              "value": "$__all"
            },
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "definition": "label_values(valkey_operator_shards{namespace=~\"$namespace\"}, cluster)",
            "includeAll": true,
            "label": "cluster",
            "multi": true,
            "name": "cluster",
            "query": {
              "query": "label_values(valkey_operator_shards{namespace=~\"$namespace\"}, cluster)",
              "refId": "cluster"
            },
            "refresh": 2,
            "sort": 1,
            "type": "query"
          }
        ]
      },
      "time": {
        "from": "now-1h",
        "to": "now"
      },
      "title": "Valkey / Fleet",
      "uid": "valkey-fleet"
    }
kind: ConfigMap
metadata:
  labels:
    grafana_dashboard: "1"
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  name: valkey-dashboard-fleet
  namespace: {{ $.Release.Namespace | quote }}
{{- end }}
{{- if $.Values.monitoring.dashboards }}
---
apiVersion: v1
data:
  valkey-cluster.json: |-
    {
      "description": "The shards and nodes of a Valkey cluster",
      "editable": true,
      "graphTooltip": 1,
      "panels": [
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 0
          },
          "id": 1,
          "panels": [],
          "title": "State",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "short: fewer replicas in sync than the spec asks for; lost: no primary responds",
          "fieldConfig": {
            "defaults": {
              "custom": {},
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 4,
            "w": 8,
            "x": 0,
            "y": 1
          },
          "id": 2,
          "options": {
            "colorMode": "none",
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "textMode": "value_and_name"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (state) (valkey_operator_shards{namespace=~\"$namespace\", cluster=~\"$cluster\"})",
              "legendFormat": "{{ "{{" }}state}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Shards by state",
          "type": "stat"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Members of the cluster",
          "fieldConfig": {
            "defaults": {
              "custom": {},
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 4,
            "w": 10,
            "x": 8,
            "y": 1
          },
          "id": 3,
          "options": {
            "colorMode": "none",
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "textMode": "value_and_name"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (state) (valkey_operator_members{namespace=~\"$namespace\", cluster=~\"$cluster\"})",
              "legendFormat": "{{ "{{" }}state}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Pods by state",
          "type": "stat"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Time until the certificate or its CA expires; empty without TLS",
          "fieldConfig": {
            "defaults": {
              "custom": {},
              "mappings": [],
              "min": 0,
              "unit": "s"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 4,
            "w": 6,
            "x": 18,
            "y": 1
          },
          "id": 4,
          "options": {
            "colorMode": "none",
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "textMode": "value_and_name"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "min(valkey_operator_certificate_expires_timestamp_seconds{namespace=~\"$namespace\", cluster=~\"$cluster\"}) - time()",
              "legendFormat": "left",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Certificate",
          "type": "stat"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Whether the node responds to the operator",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 80
              },
              "mappings": [
                {
                  "options": {
                    "0": {
                      "color": "red",
                      "text": "down"
                    },
                    "1": {
                      "color": "green",
                      "text": "up"
                    }
                  },
                  "type": "value"
                }
              ],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 0,
            "y": 5
          },
          "id": 5,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "mergeValues": true,
            "showValue": "never"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (pod) (redis_up{namespace=~\"$namespace\", cluster=~\"$cluster\"})",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Nodes",
          "type": "state-timeline"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Each shard has one primary",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 80
              },
              "mappings": [
                {
                  "options": {
                    "0": {
                      "color": "blue",
                      "text": "replica"
                    },
                    "1": {
                      "color": "orange",
                      "text": "primary"
                    }
                  },
                  "type": "value"
                }
              ],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 12,
            "y": 5
          },
          "id": 6,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "mergeValues": true,
            "showValue": "never"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (shard, pod) (redis_up{namespace=~\"$namespace\", cluster=~\"$cluster\", role=\"master\"}) * 0 + 1 or max by (shard, pod) (redis_up{namespace=~\"$namespace\", cluster=~\"$cluster\"}) * 0",
              "legendFormat": "{{ "{{" }}shard}}: {{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Roles",
          "type": "state-timeline"
        },
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 13
          },
          "id": 7,
          "panels": [],
          "title": "Load",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Commands in a second",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "ops"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 14
          },
          "id": 8,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (pod) (rate(redis_commands_processed_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Commands",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Share of the reads that found their key",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "percentunit"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 14
          },
          "id": 9,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (shard) (rate(redis_keyspace_hits_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval])) / sum by (shard) (rate(redis_keyspace_hits_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]) + rate(redis_keyspace_misses_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "shard {{ "{{" }}shard}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Hit rate",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Connections of clients",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 14
          },
          "id": 10,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (pod) (redis_connected_clients{namespace=~\"$namespace\", cluster=~\"$cluster\"})",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Clients",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Used memory",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "bytes"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 22
          },
          "id": 11,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (pod) (redis_memory_used_bytes{namespace=~\"$namespace\", cluster=~\"$cluster\"})",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Memory",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Used memory as a share of maxmemory",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "percentunit"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 22
          },
          "id": 12,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (pod) (redis_memory_used_bytes{namespace=~\"$namespace\", cluster=~\"$cluster\"} / (redis_memory_max_bytes > 0))",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Memory of the limit",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "At 1 the node is as busy as it can be",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "percentunit"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 22
          },
          "id": 13,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (pod) (rate(redis_cpu_user_main_thread_seconds_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]) + rate(redis_cpu_sys_main_thread_seconds_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Processor time of the main thread",
          "type": "timeseries"
        },
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 30
          },
          "id": 14,
          "panels": [],
          "title": "Replication",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Bytes that a replica has not received yet",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "bytes"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 0,
            "y": 31
          },
          "id": 15,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "clamp_min(max by (shard) (redis_master_repl_offset{namespace=~\"$namespace\", cluster=~\"$cluster\", role=\"master\"}) - on (shard) group_right () max by (shard, pod) (redis_slave_repl_offset{namespace=~\"$namespace\", cluster=~\"$cluster\", role=\"slave\"}), 0)",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Replication lag",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Whether a replica is connected to its primary",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 80
              },
              "mappings": [
                {
                  "options": {
                    "0": {
                      "color": "red",
                      "text": "down"
                    },
                    "1": {
                      "color": "green",
                      "text": "up"
                    }
                  },
                  "type": "value"
                }
              ],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 12,
            "y": 31
          },
          "id": 16,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "mergeValues": true,
            "showValue": "never"
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "max by (pod) (redis_master_link_up{namespace=~\"$namespace\", cluster=~\"$cluster\", role=\"slave\"})",
              "legendFormat": "{{ "{{" }}pod}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Links to the primary",
          "type": "state-timeline"
        },
        {
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 39
          },
          "id": 17,
          "panels": [],
          "title": "Changes",
          "type": "row"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Slots that changed their shard, in a second",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 0,
            "y": 40
          },
          "id": 18,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum(rate(valkey_operator_migrated_slots_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "slots",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Slots moved",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "Replicas that replaced a dead primary; shards that lost all copies; intended deletions of all keys",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 8,
            "y": 40
          },
          "id": 19,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum(increase(valkey_operator_forced_failovers_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "forced failovers",
              "range": true,
              "refId": "A"
            },
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum(increase(valkey_operator_shards_lost_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "shards that lost their data",
              "range": true,
              "refId": "B"
            },
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum(increase(valkey_operator_purges_total{namespace=~\"$namespace\", cluster=~\"$cluster\"}[$__rate_interval]))",
              "legendFormat": "purges",
              "range": true,
              "refId": "C"
            }
          ],
          "title": "Failovers and purges",
          "type": "timeseries"
        },
        {
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "description": "What the operator does not do at present, by reason",
          "fieldConfig": {
            "defaults": {
              "custom": {
                "fillOpacity": 10,
                "showPoints": "never"
              },
              "mappings": [],
              "min": 0,
              "unit": "short"
            },
            "overrides": []
          },
          "gridPos": {
            "h": 8,
            "w": 8,
            "x": 16,
            "y": 40
          },
          "id": 20,
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom",
              "showLegend": true
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          },
          "targets": [
            {
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "editorMode": "code",
              "expr": "sum by (code) (valkey_operator_blocked{namespace=~\"$namespace\", cluster=~\"$cluster\"}) or label_replace(vector(0), \"code\", \"none\", \"\", \"\")",
              "legendFormat": "{{ "{{" }}code}}",
              "range": true,
              "refId": "A"
            }
          ],
          "title": "Blocked steps",
          "type": "timeseries"
        }
      ],
      "refresh": "30s",
      "schemaVersion": 38,
      "tags": [
        "valkey"
      ],
      "templating": {
        "list": [
          {
            "current": {},
            "label": "data source",
            "name": "datasource",
            "query": "prometheus",
            "type": "datasource"
          },
          {
            "current": {},
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "definition": "label_values(valkey_operator_shards, namespace)",
            "includeAll": false,
            "label": "namespace",
            "multi": false,
            "name": "namespace",
            "query": {
              "query": "label_values(valkey_operator_shards, namespace)",
              "refId": "namespace"
            },
            "refresh": 2,
            "sort": 1,
            "type": "query"
          },
          {
            "current": {},
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "definition": "label_values(valkey_operator_shards{namespace=~\"$namespace\"}, cluster)",
            "includeAll": false,
            "label": "cluster",
            "multi": false,
            "name": "cluster",
            "query": {
              "query": "label_values(valkey_operator_shards{namespace=~\"$namespace\"}, cluster)",
              "refId": "cluster"
            },
            "refresh": 2,
            "sort": 1,
            "type": "query"
          }
        ]
      },
      "time": {
        "from": "now-1h",
        "to": "now"
      },
      "title": "Valkey / Cluster",
      "uid": "valkey-cluster"
    }
kind: ConfigMap
metadata:
  labels:
    grafana_dashboard: "1"
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  name: valkey-dashboard-cluster
  namespace: {{ $.Release.Namespace | quote }}
{{- end }}
