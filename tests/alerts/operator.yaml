# Alerts about the operator.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
- name: a leader that is replaced in time, and one that is not
  interval: 30s
  input_series:
  - {series: 'valkey_operator_leader{pod="x"}', values: 1x10 stale}
  - {series: 'valkey_operator_leader{pod="y"}', values: 0x11 1x10 0x10 1x10}
  promql_expr_test:
  - {eval_time: 10m, expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'}
  - {eval_time: 14m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyOperatorNoLeader"}', value: 1}]}
  - {eval_time: 18m, expr: *firing}

- name: reconciliation that fails for a few minutes, and that fails continuously
  interval: 30s
  input_series:
  - {series: valkey_operator_leader, values: 1x400}
  - {series: 'valkey_operator_reconcile_errors_total{reason="api_forbidden"}', values: 0+1x50 50x50}
  - {series: 'valkey_operator_reconcile_errors_total{reason="api_unreachable"}', values: 0x10 0+4x5 20x100}
  - {series: 'valkey_operator_reconcile_errors_total{reason="not_leading"}', values: 0+1x100}
  - {series: 'valkey_operator_reconcile_errors_total{reason="api_conflict"}', values: 0+1x100}
  promql_expr_test:
  - {eval_time: 10m, expr: *firing}
  - {eval_time: 18m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyOperatorErrors", reason="api_forbidden"}', value: 1}]}
  - {eval_time: 40m, expr: *firing}

- name: node scrapes that fail on a standby, then on the leader, and then along with all other scrapes
  interval: 30s
  input_series:
  - {series: 'valkey_operator_leader{instance="x"}', values: 1x119 stale}
  - {series: 'valkey_operator_leader{instance="y"}', values: 0x119 1x80}
  - {series: 'up{instance="x", metrics_path="/metrics"}', values: 1x119 0x80}
  - {series: 'up{instance="x", metrics_path="/metrics/nodes"}', values: 1x59 0x140}
  - {series: 'up{instance="y", metrics_path="/metrics/nodes"}', values: 0x59 1x140}
  promql_expr_test:
  - {eval_time: 29m, expr: *firing}
  - {eval_time: 44m, expr: *firing}
  - {eval_time: 46m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyNodeMetricsMissing"}', value: 1}]}
  - {eval_time: 80m, expr: *firing}
