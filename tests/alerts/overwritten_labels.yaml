# Alerts still identify each cluster when other tools overwrite the usual labels.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
- name: Thanos has written the name of the Kubernetes cluster into `cluster`
  interval: 30s
  input_series:
  - {series: valkey_operator_leader, values: 1x40}
  - series: 'valkey_operator_shards{cluster="eu-1", namespace="shop", valkey_namespace="shop", valkey_cluster="orders", state="lost"}'
    values: 1x40
  - series: 'valkey_operator_shards{cluster="eu-1", namespace="shop", valkey_namespace="shop", valkey_cluster="cache", state="lost"}'
    values: 2x40
  - series: 'redis_instance_info{cluster="eu-1", namespace="shop", pod="orders-0-0", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", maxmemory_policy="noeviction"}'
    values: 1x40
  - series: 'redis_memory_max_bytes{cluster="eu-1", namespace="shop", pod="orders-0-0", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 100x40
  - series: 'redis_memory_used_bytes{cluster="eu-1", namespace="shop", pod="orders-0-0", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 50x19 99x20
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
    - &one {labels: '{alertname="ValkeyShardDown", namespace="shop", cluster="orders"}', value: 1}
    - &two {labels: '{alertname="ValkeyShardDown", namespace="shop", cluster="cache"}', value: 1}
    - &three {labels: '{alertname="ValkeyConnectionsRejected", namespace="shop", cluster="cache", pod="cache-0-0"}', value: 1}
  - eval_time: 15m
    expr: *routed
    exp_samples:
    - *one
    - *two
    - *three
    - {labels: '{alertname="ValkeyMemoryFull", namespace="shop", cluster="orders"}', value: 1}
  alert_rule_test: &notification
  - eval_time: 15m
    alertname: ValkeyMemoryFull
    exp_alerts:
    - exp_labels:
        {severity: critical, namespace: shop, cluster: orders, shard: "0", valkey_namespace: shop, valkey_cluster: orders}
      exp_annotations:
        summary: Shard 0 of shop/orders is out of memory
        description: Writes are failing or soon will. Reads are not affected.
        runbook_url: docs/runbooks/ValkeyMemoryFull.md

- name: OpenShift has written the operator's namespace and Pod into `namespace` and `pod`
  interval: 30s
  input_series:
  - {series: valkey_operator_leader, values: 1x40}
  - series: 'valkey_operator_shards{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", state="lost"}'
    values: 1x40
  - series: 'valkey_operator_shards{cluster="cache", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="cache", state="lost"}'
    values: 2x40
  - series: 'redis_instance_info{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", maxmemory_policy="noeviction"}'
    values: 1x40
  - series: 'redis_memory_max_bytes{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 100x40
  - series: 'redis_memory_used_bytes{cluster="orders", namespace="operators", pod="operator-x", valkey_namespace="shop", valkey_cluster="orders", valkey_pod="orders-0-0", shard="0", role="master"}'
    values: 50x19 99x20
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
