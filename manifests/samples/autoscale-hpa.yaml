# Scales the number of shards with the average load on the primaries. Requires Prometheus, and
# prometheus-adapter configured with manifests/prometheus-adapter/values.yaml. Keep only the metrics
# you need; see docs/operate/autoscale.md.
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: autoscaled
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
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: autoscaled
spec:
  scaleTargetRef: {apiVersion: valkey.io/v1alpha1, kind: ValkeyCluster, name: autoscaled}
  minReplicas: 3
  maxReplicas: 12
  # Each metric is a sum over the primaries. AverageValue divides it by the number of shards.
  metrics:
  - type: External
    external:
      metric: {name: valkey_memory_bytes, selector: {matchLabels: {valkey_cluster: autoscaled}}}
      target: {type: AverageValue, averageValue: 800Mi}
  - type: External
    external:
      metric: {name: valkey_main_thread_cores, selector: {matchLabels: {valkey_cluster: autoscaled}}}
      target: {type: AverageValue, averageValue: 500m}
  - type: External
    external:
      metric: {name: valkey_traffic_bytes_per_second, selector: {matchLabels: {valkey_cluster: autoscaled}}}
      target: {type: AverageValue, averageValue: 50M}
  behavior:
    # Full syncs and slot migrations also add load. These windows ride out short ones.
    scaleUp:
      stabilizationWindowSeconds: 300
      policies: [{type: Percent, value: 50, periodSeconds: 600}]
    scaleDown:
      stabilizationWindowSeconds: 1800
      policies: [{type: Pods, value: 1, periodSeconds: 600}]
