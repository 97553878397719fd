# Alerts about clusters. The tests that run these cases write `rules.yaml`.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
- name: a shard without a primary for longer than a failover
  interval: 30s
  input_series:
  - &leader {series: valkey_operator_leader, values: 1x400}
  - {series: 'valkey_operator_writes_failing{valkey_namespace="a", valkey_cluster="b", shard="1", reason="PrimaryLost"}', values: _x4 1 stale _x5 1x5 stale}
  promql_expr_test:
  - &silent {eval_time: 3m, expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'}
  - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyWritesFailing", cluster="b", shard="1", reason="PrimaryLost"}', value: 1}]}
  - {eval_time: 10m, expr: *firing}

- name: the first and the second loss of data, each reported by another leader
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_shards_lost_total{valkey_namespace="a", valkey_cluster="b", pod="x"}', values: _x10 1x100}
  - {series: 'valkey_operator_shards_lost_total{valkey_namespace="a", valkey_cluster="b", pod="y"}', values: _x100 1x20 2x100}
  promql_expr_test:
  - *silent
  - {eval_time: 6m, expr: *firing, exp_samples: &lost [{labels: '{alertname="ValkeyShardDataLost", cluster="b"}', value: 1}]}
  - {eval_time: 22m, expr: *firing}
  - {eval_time: 52m, expr: *firing, exp_samples: *lost}
  - {eval_time: 65m, expr: *firing, exp_samples: *lost}
  - {eval_time: 80m, expr: *firing}

- name: a Pod that cannot be scheduled, in a shard that is missing a copy
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="short"}', values: 0x5 1x120 0x20}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="pending"}', values: 0x5 1x120 0x20}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="ready"}', values: 6x5 5x120 6x20}
  promql_expr_test:
  - {eval_time: 15m, expr: *firing}
  - {eval_time: 19m, expr: *firing, exp_samples: &pending [{labels: '{alertname="ValkeyPodPending", cluster="b"}', value: 1}]}
  - {eval_time: 62m, expr: *firing, exp_samples: *pending}
  - {eval_time: 65m, expr: *firing}

- name: a replacement that cannot be scheduled, before it has a Pod
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="b", code="NoWorker"}', values: 2x60 _x20}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="ready"}', values: 6x100}
  promql_expr_test:
  - *silent
  - {eval_time: 20m, expr: *firing, exp_samples: *pending}
  - {eval_time: 40m, expr: *firing}

- name: a shard whose only copy is lost and whose new Pod is pending
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="lost"}', values: 1x100}
  - {series: 'valkey_operator_writes_failing{valkey_namespace="a", valkey_cluster="b", shard="1", reason="PrimaryLost"}', values: 1x100}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="pending"}', values: 1x100}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="ready"}', values: 2x100}
  promql_expr_test:
  - {eval_time: 40m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyWritesFailing", cluster="b", shard="1", reason="PrimaryLost"}', value: 1}]}

- name: a replica that never gets in sync
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="short"}', values: 1x70 0x20}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="joining"}', values: 1x70 0x20}
  promql_expr_test:
  - {eval_time: 29m, expr: *firing}
  - {eval_time: 31m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyReplicasMissing", cluster="b"}', value: 1}]}
  - {eval_time: 36m, expr: *firing}

- name: a replica that lags for good, and one that the operator moves
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_replication_lag_seconds{valkey_namespace="a", valkey_cluster="b", shard="1", valkey_pod="p", worker="w"}', values: 0+15x80 0x20}
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="short"}', values: 1x80 0x20}
  - {series: 'valkey_operator_replication_lag_seconds{valkey_namespace="a", valkey_cluster="c", shard="0", worker="w"}', values: 0 15 30 0x90}
  promql_expr_test:
  - {eval_time: 2m, expr: *firing}
  - {eval_time: 3m, expr: *firing, exp_samples: &lagging [{labels: '{alertname="ValkeyReplicaLagging", cluster="b", pod="p", shard="1"}', value: 1}]}
  - {eval_time: 35m, expr: *firing, exp_samples: *lagging}
  - {eval_time: 42m, expr: *firing}

- name: a change that the operator blocks, and a step that keeps failing between retries
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="b", code="WouldNotFit"}', values: 1x40}
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="c", code="BackingOff"}', values: '1 1 _ 1 1 _ 1 _ 1 1 1 _ 1 1 _ 1 1 1 _ 1 1 _ 1 _ _ 1 1 _ 1 1 1 1 _ 1 1 1'}
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="d", code="BackingOff"}', values: '1 1 _x10 1 1 _x10 1 1 _x10'}
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="e", code="WouldLoseCopy"}', values: 1x100}
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="f", code="Paused"}', values: 1x100}
  promql_expr_test:
  - {eval_time: 14m, expr: *firing}
  - eval_time: 16m
    expr: *firing
    exp_samples:
    - {labels: '{alertname="ValkeyChangeBlocked", cluster="b", code="WouldNotFit"}', value: 1}
    - {labels: '{alertname="ValkeyChangeBlocked", cluster="c", code="BackingOff"}', value: 1}
  - {eval_time: 30m, expr: *firing}

- name: a fence that stays tripped while no leader reports the reason
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_fences_tripped{valkey_namespace="a", valkey_cluster="b", pod="x"}', values: 0x3 1 0x5 1x5 0x5}
  - {series: 'valkey_operator_fences_tripped{valkey_namespace="a", valkey_cluster="b", pod="y"}', values: _x11 1x5 stale}
  promql_expr_test:
  - *silent
  - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyWritesFailing", cluster="b", reason="FenceTripped"}', value: 1}]}
  - {eval_time: 10m, expr: *firing}

- name: a tripped fence that the leader reports too
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_fences_tripped{valkey_namespace="a", valkey_cluster="b"}', values: 1x20}
  - {series: 'valkey_operator_writes_failing{valkey_namespace="a", valkey_cluster="b", shard="2", reason="FenceTripped"}', values: 1x20}
  promql_expr_test:
  - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyWritesFailing", cluster="b", shard="2", reason="FenceTripped"}', value: 1}]}

- name: one crash, two, and three
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_recent_failures{valkey_namespace="a", valkey_cluster="b"}', values: 1x9 2x9 3x9 0x9}
  promql_expr_test:
  - {eval_time: 9m, expr: *firing}
  - {eval_time: 11m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyRepeatedFailures", cluster="b"}', value: 1}]}
  - {eval_time: 16m, expr: *firing}
