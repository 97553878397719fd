# Values for the prometheus-adapter Helm chart, with the external metrics that
# manifests/samples/autoscale-hpa.yaml uses. Each is a sum over the primaries of one cluster.
# Without Helm, put this list under `externalRules` in the adapter's configuration.
rules:
  external:
  # Used memory, counted once per shard, because a new node reports as a primary until it joins.
  - name: {as: valkey_memory_bytes}
    seriesQuery: redis_up{valkey_cluster!="",role="master"}
    resources: {overrides: {valkey_namespace: {resource: namespace}}}
    metricsQuery: |-
      sum(max by (shard) (redis_memory_used_bytes{<<.LabelMatchers>>,role="master"}))
  # Main thread CPU usage, in cores. A failover starts a new series, and the two are summed.
  - name: {as: valkey_main_thread_cores}
    seriesQuery: redis_up{valkey_cluster!="",role="master"}
    resources: {overrides: {valkey_namespace: {resource: namespace}}}
    metricsQuery: |-
      sum(
        rate(redis_cpu_user_main_thread_seconds_total{<<.LabelMatchers>>,role="master"}[2m])
        + rate(redis_cpu_sys_main_thread_seconds_total{<<.LabelMatchers>>,role="master"}[2m])
      )
  # Client traffic in bytes per second. Replication traffic is subtracted from the output.
  - name: {as: valkey_traffic_bytes_per_second}
    seriesQuery: redis_up{valkey_cluster!="",role="master"}
    resources: {overrides: {valkey_namespace: {resource: namespace}}}
    metricsQuery: |-
      sum(clamp_min(
        rate(redis_net_input_bytes_total{<<.LabelMatchers>>,role="master"}[2m])
        + rate(redis_net_output_bytes_total{<<.LabelMatchers>>,role="master"}[2m])
        - rate(redis_master_repl_offset{<<.LabelMatchers>>,role="master"}[2m])
          * min_over_time(redis_connected_slaves{<<.LabelMatchers>>,role="master"}[2m]),
      0))
