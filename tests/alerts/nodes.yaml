# Alerts about Valkey nodes.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
- name: memory that fills up, with and without eviction, and without a limit
  interval: 30s
  input_series:
  - &leader {series: valkey_operator_leader, values: 1x400}
  - {series: 'redis_instance_info{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0", maxmemory_policy="noeviction"}', values: 1x100}
  - {series: 'redis_memory_max_bytes{valkey_namespace="a", valkey_cluster="b", shard="0", valkey_pod="b-0-0", role="master"}', values: 100x100}
  - {series: 'redis_memory_used_bytes{valkey_namespace="a", valkey_cluster="b", shard="0", valkey_pod="b-0-0", role="master"}', values: 50x10 90x30 99x20 50x20}
  - {series: 'valkey_operator_writes_failing{valkey_namespace="a", valkey_cluster="b", shard="0", reason="MemoryFull"}', values: _x44 1x18 stale}
  - {series: 'redis_instance_info{valkey_namespace="a", valkey_cluster="cache", valkey_pod="cache-0-0", maxmemory_policy="allkeys-lru"}', values: 1x100}
  - {series: 'redis_memory_max_bytes{valkey_namespace="a", valkey_cluster="cache", shard="0", valkey_pod="cache-0-0", role="master"}', values: 100x100}
  - {series: 'redis_memory_used_bytes{valkey_namespace="a", valkey_cluster="cache", shard="0", valkey_pod="cache-0-0", role="master"}', values: 99x100}
  - {series: 'redis_instance_info{valkey_namespace="a", valkey_cluster="open", valkey_pod="open-0-0", maxmemory_policy="noeviction"}', values: 1x100}
  - {series: 'redis_memory_max_bytes{valkey_namespace="a", valkey_cluster="open", shard="0", valkey_pod="open-0-0", role="master"}', values: 0x100}
  - {series: 'redis_memory_used_bytes{valkey_namespace="a", valkey_cluster="open", shard="0", valkey_pod="open-0-0", role="master"}', values: 99x100}
  promql_expr_test:
  - {eval_time: 14m, expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'}
  - {eval_time: 17m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyMemoryNearlyFull", cluster="b", shard="0"}', value: 1}]}
  - {eval_time: 25m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyWritesFailing", cluster="b", shard="0", reason="MemoryFull"}', value: 1}]}
  - {eval_time: 35m, expr: *firing}

- name: volatile-lru with hardly any TTL, and as a cache
  interval: 30s
  input_series:
  - *leader
  - {series: 'redis_instance_info{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0", maxmemory_policy="volatile-lru"}', values: 1x40}
  - {series: 'redis_memory_max_bytes{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0", shard="0", role="master"}', values: 100x40}
  - {series: 'redis_memory_used_bytes{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0", shard="0", role="master"}', values: 99x40}
  - {series: 'redis_db_keys{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0", db="db0"}', values: 1000x40}
  - {series: 'redis_db_keys_expiring{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0", db="db0"}', values: 20x40}
  - {series: 'redis_instance_info{valkey_namespace="a", valkey_cluster="cache", valkey_pod="cache-0-0", maxmemory_policy="volatile-lru"}', values: 1x40}
  - {series: 'redis_memory_max_bytes{valkey_namespace="a", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", role="master"}', values: 100x40}
  - {series: 'redis_memory_used_bytes{valkey_namespace="a", valkey_cluster="cache", valkey_pod="cache-0-0", shard="0", role="master"}', values: 99x40}
  - {series: 'redis_db_keys{valkey_namespace="a", valkey_cluster="cache", valkey_pod="cache-0-0", db="db0"}', values: 1000x40}
  - {series: 'redis_db_keys_expiring{valkey_namespace="a", valkey_cluster="cache", valkey_pod="cache-0-0", db="db0"}', values: 900x40}
  promql_expr_test:
  - {eval_time: 11m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyMemoryNearlyFull", cluster="b", shard="0"}', value: 1}]}

- name: a client that keeps using an old password, and a single burst of failed logins
  interval: 30s
  input_series:
  - *leader
  - {series: 'redis_acl_access_denied_auth_total{valkey_namespace="a", valkey_cluster="b", valkey_pod="b-0-0"}', values: 0+5x20 100x20}
  - {series: 'redis_acl_access_denied_auth_total{valkey_namespace="a", valkey_cluster="c", valkey_pod="c-0-0"}', values: 0 0 500x40}
  promql_expr_test:
  - {eval_time: 3m, expr: *firing}
  - {eval_time: 4m30s, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyLoginsFailing", cluster="b"}', value: 1}]}
  - {eval_time: 13m, expr: *firing}

- name: a node that has reached maxclients
  interval: 30s
  input_series:
  - *leader
  - {series: 'redis_rejected_connections_total{valkey_namespace="a", valkey_cluster="b", shard="0", valkey_pod="b-0-0"}', values: 3x10 4+1x20 24x40}
  - {series: 'redis_rejected_connections_total{valkey_namespace="a", valkey_cluster="b", shard="0", valkey_pod="b-0-1"}', values: 3x100}
  promql_expr_test:
  - {eval_time: 9m, expr: *firing}
  - {eval_time: 12m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyConnectionsRejected", cluster="b", pod="b-0-0"}', value: 1}]}
  - {eval_time: 25m, expr: *firing}

- name: the series of another Redis in the same Prometheus
  interval: 30s
  input_series:
  - *leader
  - {series: 'redis_rejected_connections_total{namespace="a", cluster="b", pod="redis-0"}', values: 0+1x100}
  - {series: 'redis_instance_info{namespace="a", pod="redis-0", maxmemory_policy="noeviction"}', values: 1x100}
  - {series: 'redis_memory_max_bytes{namespace="a", pod="redis-0", role="master"}', values: 100x100}
  - {series: 'redis_memory_used_bytes{namespace="a", pod="redis-0", role="master"}', values: 99x100}
  promql_expr_test:
  - {eval_time: 30m, expr: *firing}
