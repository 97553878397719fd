# Alerts about certificates. The tests start at time 0.
rule_files: [rules.yaml]
evaluation_interval: 5m
tests:
- name: a certificate that is renewed 13 days before expiry, one day before, and in time
  interval: 5m
  input_series:
  - &leader {series: valkey_operator_leader, values: 1x400}
  - {series: 'valkey_operator_certificate_expires_timestamp_seconds{valkey_namespace="a", valkey_cluster="b"}', values: 1123200x20 7776000x20}
  - {series: 'valkey_operator_certificate_expires_timestamp_seconds{valkey_namespace="a", valkey_cluster="c"}', values: 86400x20 7776000x20}
  - {series: 'valkey_operator_certificate_expires_timestamp_seconds{valkey_namespace="a", valkey_cluster="d"}', values: 1300000x40}
  promql_expr_test:
  - eval_time: 30m
    expr: &firing 'sum by (alertname, cluster, code, shard, pod, reason) (ALERTS{alertstate="firing"})'
    exp_samples: [{labels: '{alertname="ValkeyCertificateExpiresNow", cluster="c"}', value: 1}]
  - eval_time: 90m
    expr: *firing
    exp_samples:
    - {labels: '{alertname="ValkeyCertificateExpiresNow", cluster="c"}', value: 1}
    - {labels: '{alertname="ValkeyCertificateExpiresSoon", cluster="b"}', value: 1}
  - {eval_time: 2h, expr: *firing}

- name: a certificate that cannot be used
  interval: 5m
  input_series:
  - *leader
  - {series: 'valkey_operator_blocked{valkey_namespace="a", valkey_cluster="b", code="CertificateRefused"}', values: _ 1x3 _x10}
  promql_expr_test:
  - {eval_time: 5m, expr: *firing}
  - {eval_time: 15m, expr: *firing, exp_samples: [{labels: '{alertname="ValkeyCertificateRefused", cluster="b"}', value: 1}]}
  - {eval_time: 40m, expr: *firing}
