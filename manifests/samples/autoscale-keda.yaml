# Scales the number of shards with the average load on the primaries. Requires Prometheus and KEDA.
# Set the Prometheus address, namespace and cluster name in each trigger. Keep only the triggers you
# need; see docs/operate/autoscale.md.
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: keda
spec:
  shards: 3
  replicas: 1
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 2Gi
  # The autoscaler only sees the average load. Balancing keeps each shard close to it.
  balance:
    by: CPU
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: keda
spec:
  scaleTargetRef: {apiVersion: valkey.io/v1alpha1, kind: ValkeyCluster, name: keda}
  minReplicaCount: 3
  maxReplicaCount: 12
  # Each query is a sum over the primaries. AverageValue divides it by the number of shards.
  triggers:
  # Used memory, counted once per shard, because a new node reports as a primary until it joins.
  - name: valkey-memory-bytes
    type: prometheus
    metricType: AverageValue
    metadata:
      serverAddress: http://prometheus-operated.monitoring.svc:9090
      ignoreNullValues: "false"
      threshold: "838860800"  # 800 MiB
      query: |-
        sum(max by (shard) (redis_memory_used_bytes{valkey_namespace="default",valkey_cluster="keda",role="master"}))
  # Main thread CPU usage, in cores. A failover starts a new series, and the two are summed.
  - name: valkey-main-thread-cores
    type: prometheus
    metricType: AverageValue
    metadata:
      serverAddress: http://prometheus-operated.monitoring.svc:9090
      ignoreNullValues: "false"
      threshold: "0.5"
      query: |-
        sum(
          rate(redis_cpu_user_main_thread_seconds_total{valkey_namespace="default",valkey_cluster="keda",role="master"}[2m])
          + rate(redis_cpu_sys_main_thread_seconds_total{valkey_namespace="default",valkey_cluster="keda",role="master"}[2m])
        )
  # Client traffic in bytes per second. Replication traffic is subtracted from the output.
  - name: valkey-traffic-bytes-per-second
    type: prometheus
    metricType: AverageValue
    metadata:
      serverAddress: http://prometheus-operated.monitoring.svc:9090
      ignoreNullValues: "false"
      threshold: "50000000"
      query: |-
        sum(clamp_min(
          rate(redis_net_input_bytes_total{valkey_namespace="default",valkey_cluster="keda",role="master"}[2m])
          + rate(redis_net_output_bytes_total{valkey_namespace="default",valkey_cluster="keda",role="master"}[2m])
          - rate(redis_master_repl_offset{valkey_namespace="default",valkey_cluster="keda",role="master"}[2m])
            * min_over_time(redis_connected_slaves{valkey_namespace="default",valkey_cluster="keda",role="master"}[2m]),
        0))
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        # Full syncs and slot migrations also add load. These windows ride out short ones.
        scaleUp:
          stabilizationWindowSeconds: 300
          policies: [{type: Percent, value: 50, periodSeconds: 600}]
        scaleDown:
          stabilizationWindowSeconds: 1800
          policies: [{type: Pods, value: 1, periodSeconds: 600}]
