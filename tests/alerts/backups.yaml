# Alerts about backups and restores. The tests start at time 0.
rule_files: [rules.yaml]
evaluation_interval: 5m
tests:
- name: backups that fail for two hours, a first one that fails, and one that takes half an hour
  interval: 5m
  input_series:
  - &leader {series: valkey_operator_leader, values: 1x60}
  - {series: 'valkey_operator_backup_due{valkey_namespace="a", valkey_cluster="b"}', values: 1x24 0x20}
  - {series: 'valkey_operator_last_backup_timestamp_seconds{valkey_namespace="a", valkey_cluster="b"}', values: 0x24 7500x20}
  - {series: 'valkey_operator_backup_due{valkey_namespace="a", valkey_cluster="c"}', values: 1x24 0x20}
  - {series: 'valkey_operator_backup_due{valkey_namespace="a", valkey_cluster="d"}', values: 1x6 0x5 1x6 0x30}
  promql_expr_test:
  - eval_time: 55m
    expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'
  - eval_time: 90m
    expr: *firing
    exp_samples:
    - {labels: '{alertname="ValkeyBackupMissing", cluster="b"}', value: 1}
    - {labels: '{alertname="ValkeyBackupMissing", cluster="c"}', value: 1}
  - {eval_time: 130m, expr: *firing}

- name: a missing backup while another operator Pod becomes the leader
  interval: 5m
  input_series:
  - *leader
  - {series: 'valkey_operator_backup_due{valkey_namespace="a", valkey_cluster="b", pod="one"}', values: 1x6 stale}
  - {series: 'valkey_operator_backup_due{valkey_namespace="a", valkey_cluster="b", pod="two"}', values: _x7 1x10}
  promql_expr_test:
  - {eval_time: 65m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyBackupMissing", cluster="b"}', value: 1}]}

- name: a restore that fails until its cause is removed
  interval: 1m
  input_series:
  - *leader
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="b", code="RestoreFailed"}', values: 1x30 stale}
  promql_expr_test:
  - {eval_time: 10m, expr: *firing}
  - eval_time: 20m
    expr: *firing
    exp_samples: [{labels: '{alertname="ValkeyChangeBlocked", cluster="b", code="RestoreFailed"}', value: 1}]
  - {eval_time: 40m, expr: *firing}

- name: a journal whose storage fails for 20 minutes, and one that waits 3 minutes for a backup
  interval: 1m
  input_series:
  - *leader
  - {series: 'valkey_operator_journal_lag_seconds{valkey_namespace="a", valkey_cluster="b"}', values: 0+60x20 0x20}
  - {series: 'valkey_operator_journal_lag_seconds{valkey_namespace="a", valkey_cluster="c"}', values: 1x3 0+60x3 1x30}
  promql_expr_test:
  - {eval_time: 5m, expr: *firing}
  - {eval_time: 15m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyJournalBehind", cluster="b"}', value: 1}]}
  - {eval_time: 30m, expr: *firing}

- name: a broken journal, with and without clients that wait for it
  interval: 1m
  input_series:
  - *leader
  - {series: 'valkey_operator_writes_failing{valkey_namespace="a", valkey_cluster="b", shard="0", reason="WritesUnconfirmed"}', values: 1x20}
  - {series: 'valkey_operator_journal_lag_seconds{valkey_namespace="a", valkey_cluster="b"}', values: 0+60x20}
  - {series: 'valkey_operator_journal_lag_seconds{valkey_namespace="a", valkey_cluster="c"}', values: 0+60x20}
  promql_expr_test:
  - eval_time: 15m
    expr: *firing
    exp_samples:
    - {labels: '{alertname="ValkeyWritesFailing", cluster="b", shard="0", reason="WritesUnconfirmed"}', value: 1}
    - {labels: '{alertname="ValkeyJournalBehind", cluster="c"}', value: 1}

- name: a damaged backup
  interval: 1m
  input_series:
  - *leader
  - {series: 'valkey_operator_backup_damaged{valkey_namespace="a", valkey_cluster="b"}', values: 0x4 1x9 0x9}
  promql_expr_test:
  - {eval_time: 4m, expr: *firing}
  - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyBackupDamaged", cluster="b"}', value: 1}]}
  - {eval_time: 16m, expr: *firing}
