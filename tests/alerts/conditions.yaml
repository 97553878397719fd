# Alerts about clusters that are not Ready, paused, under memory pressure, or no longer managed.
rule_files: [rules.yaml]
evaluation_interval: 5m
tests:
- name: not Ready without progress, while slots move, while members join, and with another alert
  interval: 5m
  input_series:
  - &leader {series: valkey_operator_leader, values: 1x700}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="stuck", condition="Ready"}', values: 1 0x20 1x20}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="stuck", state="ready"}', values: 6x40}
  - {series: 'valkey_operator_migrated_slots_total{valkey_namespace="a", valkey_cluster="stuck"}', values: 100x40}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="scaled", condition="Ready"}', values: 1 0x20 1x20}
  - {series: 'valkey_operator_migrated_slots_total{valkey_namespace="a", valkey_cluster="scaled"}', values: 0+100x40}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="grown", condition="Ready"}', values: 1 0x20 1x20}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="grown", state="ready"}', values: 6+1x40}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="down", condition="Ready"}', values: 1 0x20 1x20}
  - {series: 'valkey_operator_writes_failing{valkey_namespace="a", valkey_cluster="down", shard="0", reason="PrimaryLost"}', values: _ 1x20 stale}
  promql_expr_test:
  - eval_time: 60m
    expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'
    exp_samples: [&down {labels: '{alertname="ValkeyWritesFailing", cluster="down", shard="0", reason="PrimaryLost"}', value: 1}]
  - eval_time: 90m
    expr: *firing
    exp_samples: [*down, {labels: '{alertname="ValkeyClusterNotReady", cluster="stuck"}', value: 1}]
  - {eval_time: 2h, expr: *firing}

- name: a pause of a few hours, and one that was forgotten
  interval: 5m
  input_series:
  - *leader
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="b", condition="Paused"}', values: 1x300 stale}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="c", condition="Paused"}', values: 1x60 stale}
  promql_expr_test:
  - {eval_time: 23h, expr: *firing}
  - {eval_time: 24h30m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyClusterPaused", cluster="b"}', value: 1}]}
  - {eval_time: 26h, expr: *firing}

- name: memory pressure that passes, and pressure that lasts
  interval: 1m
  input_series:
  - *leader
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="b", condition="MemoryPressure"}', values: 1x20 stale}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="c", condition="MemoryPressure"}', values: 1x1 stale}
  promql_expr_test:
  - {eval_time: 0m, expr: *firing}
  - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyMemoryPressure", cluster="b"}', value: 1}]}
  - {eval_time: 30m, expr: *firing}

- name: a new leader that watches fewer namespaces, and a cluster that is deleted
  interval: 5m
  input_series:
  - *leader
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="kept", condition="Ready", pod="x"}', values: 1x5 stale}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="kept", condition="Ready", pod="y"}', values: _x7 1x400}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="dropped", condition="Ready", pod="x"}', values: 1x5 stale}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="back", condition="Ready", pod="x"}', values: 1x5 stale}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="back", condition="Ready", pod="y"}', values: _x20 1x400}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="deleted", condition="Ready", pod="x"}', values: 1x5 stale}
  - {series: 'valkey_operator_cluster_deleted{valkey_namespace="a", valkey_cluster="deleted", pod="x"}', values: _x6 1x2 stale}
  promql_expr_test:
  - {eval_time: 40m, expr: *firing}
  - eval_time: 50m
    expr: *firing
    exp_samples:
    - &dropped {labels: '{alertname="ValkeyClusterUnmanaged", cluster="dropped"}', value: 1}
    - {labels: '{alertname="ValkeyClusterUnmanaged", cluster="back"}', value: 1}
  - {eval_time: 24h, expr: *firing, exp_samples: [*dropped]}
  - {eval_time: 24h35m, expr: *firing}
  - {eval_time: 26h, expr: *firing}

- name: no leader at all
  interval: 5m
  input_series:
  - {series: valkey_operator_leader, values: 1x5 stale}
  - {series: 'valkey_operator_condition{valkey_namespace="a", valkey_cluster="b", condition="Ready"}', values: 1x5 stale}
  promql_expr_test:
  - {eval_time: 2h, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyOperatorNoLeader"}', value: 1}]}
