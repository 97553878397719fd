# Planned changes, and failures that are repaired in time, fire no alerts.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
- name: the upgrade of a large cluster, in which some Pod is always pending
  interval: 30s
  input_series:
  - &leader {series: valkey_operator_leader, values: 1x400}
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="ready"}', values: 300x200}
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="short"}', values: 0x200}
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="lost"}', values: 0x20 1 0x100}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="pending"}', values: 2x200}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="ready"}', values: 600x6 601x6 600x6 601x6 600x6 601x6 600x6 601x6 600x6 601x6 600x6 601x6 600x6 601x6 600x6 601x6}
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="b", code="DisruptionBudget"}', values: 1x200}
  promql_expr_test:
  - {eval_time: 10m, expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'}
  - {eval_time: 11m, expr: *firing}
  - {eval_time: 30m, expr: *firing}
  - {eval_time: 50m, expr: *firing}

- name: more replicas for large shards, which sync for 25 minutes
  interval: 30s
  input_series:
  - *leader
  - {series: 'valkey_operator_shards{valkey_namespace="a", valkey_cluster="b", state="short"}', values: 3x50 0x100}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="pending"}', values: 3x4 0x100}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="joining"}', values: 0x4 3x46 0x100}
  - {series: 'valkey_operator_members{valkey_namespace="a", valkey_cluster="b", state="ready"}', values: 3x50 6x100}
  promql_expr_test:
  - {eval_time: 24m, expr: *firing}
  - {eval_time: 40m, expr: *firing}
