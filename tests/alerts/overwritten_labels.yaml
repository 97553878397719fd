# Alerts still identify each cluster when other tools overwrite the usual labels.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
- name: Thanos has written the name of the Kubernetes cluster into `cluster`
  interval: 30s
  input_series:
  - {series: valkey_operator_leader, values: 1x40}
  - series: 'valkey_operator_writes_failing{cluster="eu-1", namespace="shop", valkey_namespace="shop", valkey_cluster="orders", shard="1", reason="PrimaryLost"}'
    values: 1x40
  - series: 'valkey_operator_writes_failing{cluster="eu-1", namespace="shop", valkey_namespace="shop", valkey_cluster="cache", shard="1", reason="PrimaryLost"}'
    values: 1x40
  - series: 'redis_instance_info{cluster="eu-1", namespace="shop", pod="orders-0-0", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", maxmemory_policy="noeviction"}'
    values: 1x40
  - series: 'redis_memory_max_bytes{cluster="eu-1", namespace="shop", pod="orders-0-0", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 100x40
  - series: 'redis_memory_used_bytes{cluster="eu-1", namespace="shop", pod="orders-0-0", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 50x3 90x36
  - series: 'redis_instance_info{cluster="eu-1", namespace="shop", pod="cache-0-0", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", maxmemory_policy="allkeys-lru"}'
    values: 1x40
  - series: 'redis_memory_max_bytes{cluster="eu-1", namespace="shop", pod="cache-0-0", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", role="master"}'
    values: 100x40
  - series: 'redis_memory_used_bytes{cluster="eu-1", namespace="shop", pod="cache-0-0", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", role="master"}'
    values: 99x40
  - series: 'redis_rejected_connections_total{cluster="eu-1", namespace="shop", pod="cache-0-0", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0"}'
    values: 0+1x40
  promql_expr_test: &firing
  - eval_time: 9m
    expr: &routed 'sum by (alertname, namespace, cluster, pod) (ALERTS{alertstate="firing"})'
    exp_samples:
    - &one {labels: '{alertname="ValkeyWritesFailing", namespace="shop", cluster="orders"}', value: 1}
    - &two {labels: '{alertname="ValkeyWritesFailing", namespace="shop", cluster="cache"}', value: 1}
    - &three {labels: '{alertname="ValkeyConnectionsRejected", namespace="shop", cluster="cache", pod="cache-0-0"}', value: 1}
  - eval_time: 15m
    expr: *routed
    exp_samples:
    - *one
    - *two
    - *three
    - {labels: '{alertname="ValkeyMemoryNearlyFull", namespace="shop", cluster="orders"}', value: 1}
  alert_rule_test: &notification
  - eval_time: 15m
    alertname: ValkeyMemoryNearlyFull
    exp_alerts:
    - exp_labels:
        {severity: warning, namespace: shop, cluster: orders, shard: "0", valkey_namespace: shop, valkey_cluster: orders}
      exp_annotations:
        summary: Shard 0 of shop/orders is using 90% of its memory
        description: Its maxmemory-policy can evict few keys or none, so writes will fail once memory is full.
        runbook_url: docs/runbooks/ValkeyMemoryNearlyFull.md

- name: OpenShift has written the operator's namespace and Pod into `namespace` and `pod`
  interval: 30s
  input_series:
  - {series: valkey_operator_leader, values: 1x40}
  - series: 'valkey_operator_writes_failing{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", shard="1", reason="PrimaryLost"}'
    values: 1x40
  - series: 'valkey_operator_writes_failing{cluster="cache", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="cache", shard="1", reason="PrimaryLost"}'
    values: 1x40
  - series: 'redis_instance_info{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", maxmemory_policy="noeviction"}'
    values: 1x40
  - series: 'redis_memory_max_bytes{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 100x40
  - series: 'redis_memory_used_bytes{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 50x3 90x36
  - series: 'redis_instance_info{cluster="cache", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", maxmemory_policy="allkeys-lru"}'
    values: 1x40
  - series: 'redis_memory_max_bytes{cluster="cache", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", role="master"}'
    values: 100x40
  - series: 'redis_memory_used_bytes{cluster="cache", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", role="master"}'
    values: 99x40
  - series: 'redis_rejected_connections_total{cluster="cache", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0"}'
    values: 0+1x40
  promql_expr_test: *firing
  alert_rule_test: *notification
