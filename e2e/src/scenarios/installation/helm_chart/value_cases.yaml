# Chart unit tests. Each case renders a chart and counts the matching objects:
#   set, json: the values for --set and --set-json. Numbers in `json` are typed as in a values file.
#   kind, at:  the object kind, and a JSON pointer to the field to check.
#   has:       the field's expected value, or an item that it must contain if it is a list.
#   ends:      the expected suffix of a string field, instead of `has`.
#   count:     the expected number of matching objects (default 1).
# VERSION stands for the version in Cargo.toml.
- {set: "image.registry=r.example,image.repository=op,image.tag=v2", kind: Deployment, at: /spec/template/spec/containers/0/image, has: "r.example/op:v2"}
- {set: "image.tag=,image.digest=sha256:0000000000000000000000000000000000000000000000000000000000000000", kind: Deployment, at: /spec/template/spec/containers/0/image, has: "localhost/valkey-cluster-operator@sha256:0000000000000000000000000000000000000000000000000000000000000000"}
- {set: "imagePullSecrets[0].name=login", kind: Deployment, at: /spec/template/spec/imagePullSecrets, has: {name: login}}
- {set: replicas=3, kind: Deployment, at: /spec/replicas, has: 3}
- {set: replicas=1, kind: PodDisruptionBudget, count: 0}
- {set: "namespaces={a,b}", kind: Role, at: /metadata/name, has: valkey-cluster-operator, count: 2}
- {set: "namespaces={a,b}", kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: VALKEY_OPERATOR_NAMESPACES, value: "a,b"}}
- {set: resources.limits.memory=1Gi, kind: Deployment, at: /spec/template/spec/containers/0/resources/limits/memory, has: 1Gi}
- {set: nodeSelector.pool=system, kind: Deployment, at: /spec/template/spec/nodeSelector/pool, has: system}
- {set: "tolerations[0].operator=Exists", kind: Deployment, at: /spec/template/spec/tolerations, has: {operator: Exists}}
- {set: "affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=rack", kind: Deployment, at: /spec/template/spec/affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution, has: {topologyKey: rack}}
- {set: priorityClassName=high, kind: Deployment, at: /spec/template/spec/priorityClassName, has: high}
- {set: priorityClassName=high, kind: PriorityClass, count: 0}
- {set: labels.team=a, kind: Service, at: /metadata/labels/team, has: a}
- {set: podLabels.team=a, kind: Deployment, at: /spec/template/metadata/labels/team, has: a}
- {set: 'podLabels.valkey\.io/operator=other', kind: Deployment, at: /spec/template/metadata/labels/valkey.io~1operator, has: valkey-cluster-operator}
- {set: runAsUser=1000650000, kind: Deployment, at: /spec/template/spec/securityContext/runAsUser, has: 1000650000}
- {set: logFormat=text, kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: VALKEY_OPERATOR_LOG_FORMAT, value: text}}
- {set: logLevel=debug, kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: VALKEY_OPERATOR_LOG_LEVEL, value: debug}}
- {set: concurrency=8, kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: VALKEY_OPERATOR_CONCURRENCY, value: "8"}}
- {set: "extraEnv[0].name=A,extraEnv[0].value=b", kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: A, value: b}}
- {set: crds.install=false, kind: CustomResourceDefinition, count: 0}
- {set: crds.keep=true, kind: CustomResourceDefinition, at: /metadata/annotations/helm.sh~1resource-policy, has: keep}
- {set: teamRoles=true, kind: ClusterRole, at: /metadata/labels/rbac.authorization.k8s.io~1aggregate-to-view, has: "true"}
- {set: restrictedEndpointSlices=true, kind: ClusterRole, at: /rules, has: {apiGroups: [discovery.k8s.io], resources: [endpointslices/restricted], verbs: [create]}}
- {set: teamRoles=false, kind: ClusterRole, count: 1}
- {set: "monitoring.serviceMonitor=true,monitoring.labels.release=a", kind: ServiceMonitor, at: /metadata/labels/release, has: a}
- {set: monitoring.rules=true, kind: PrometheusRule}
- {set: monitoring.dashboards=true, kind: ConfigMap, at: /metadata/labels/grafana_dashboard, has: "1", count: 2}
- {set: defaultImage=mirror/valkey, kind: CustomResourceDefinition, at: /spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/image/default, has: mirror/valkey}
- {set: image.tag=20261225, kind: Deployment, at: /spec/template/spec/containers/0/image, has: "localhost/valkey-cluster-operator:20261225"}
- {json: image.tag=20261225, kind: Deployment, at: /spec/template/spec/containers/0/image, has: "localhost/valkey-cluster-operator:20261225"}
- {set: image.tag=, kind: Deployment, at: /spec/template/spec/containers/0/image, has: "localhost/valkey-cluster-operator:VERSION"}
- {set: "image.repository=r.example:5000/me/op", kind: Deployment, at: /spec/template/spec/containers/0/image, has: "r.example:5000/me/op:dev"}
- {set: "image.registry=mirror.example,image.repository=r.example/op", kind: Deployment, at: /spec/template/spec/containers/0/image, has: "mirror.example/r.example/op:dev"}
- {json: resources.requests.cpu=0.5, kind: Deployment, at: /spec/template/spec/containers/0/resources/requests/cpu, has: "0.5"}
- {set: nodeSelector.spot=false, kind: Deployment, at: /spec/template/spec/nodeSelector, has: {spot: "false", kubernetes.io/os: linux}}
- {set: 'labels.valkey\.io/operator=other,labels.rbac\.authorization\.k8s\.io/aggregate-to-edit=false', kind: Service, at: /metadata/labels/valkey.io~1operator, has: valkey-cluster-operator}
- {set: "monitoring.dashboards=true,labels.grafana_dashboard=1,monitoring.labels.grafana_dashboard=2", kind: ConfigMap, at: /metadata/labels/grafana_dashboard, has: "2", count: 2}
- {set: "monitoring.rules=true,monitoring.runbookBase=https://example.org/a/", kind: PrometheusRule, at: /spec/groups/0/rules/0/annotations/runbook_url, has: "https://example.org/a/docs/runbooks/ValkeyWritesFailing.md"}
- {set: "monitoring.rules=true,monitoring.alerts.ValkeyWritesFailing.enabled=false", kind: PrometheusRule, at: /spec/groups/0/rules/0/alert, has: ValkeyRepeatedFailures}
- {set: "monitoring.rules=true,monitoring.alerts.ValkeyBackupMissing.enabled=false,monitoring.alerts.ValkeyJournalBehind.enabled=false,monitoring.alerts.ValkeyBackupDamaged.enabled=false", kind: PrometheusRule, at: /spec/groups/3/name, has: valkey-operator}
- {set: monitoring.rules=true, json: 'monitoring.alerts.ValkeyWritesFailing={"for": "5m", "severity": "page", "expr": "up == 0", "labels": {"tier": 1}, "annotations": {"summary": "a", "description": "b"}}', kind: PrometheusRule, at: /spec/groups/0/rules/0,
   has: {alert: ValkeyWritesFailing, for: 5m, expr: up == 0, labels: {severity: page, tier: "1", namespace: "{{ $labels.valkey_namespace }}", cluster: "{{ $labels.valkey_cluster }}"}, annotations: {summary: a, description: b, runbook_url: docs/runbooks/ValkeyWritesFailing.md}}}
- {set: monitoring.rules=true, json: monitoring.alerts.ValkeyMemoryNearlyFull.threshold=0.7, kind: PrometheusRule, at: /spec/groups/1/rules/0/expr, ends: '> 0.7 < Inf unless on (valkey_namespace, valkey_cluster, shard) valkey_operator_writes_failing{reason="MemoryFull"}'}
- {set: networkPolicy.egress.enabled=true, kind: NetworkPolicy, at: /spec/policyTypes, has: Egress}
- {set: "networkPolicy.egress.enabled=true,networkPolicy.egress.rules[0].ports[0].port=8443", kind: NetworkPolicy, at: /spec/egress/3, has: {ports: [{port: 8443}]}}
- {json: "networkPolicy.defaultAllowedClients=[]", set: sharedCluster.enabled=true, kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: VALKEY_OPERATOR_DEFAULT_ALLOWED_CLIENTS, value: "[]"}}
- {set: sharedCluster.enabled=true, kind: Deployment, at: /spec/template/spec/containers/0/env, has: {name: VALKEY_OPERATOR_DEFAULT_ALLOWED_CLIENTS, value: '[{"podSelector":{}}]'}}
- {set: "sharedCluster.enabled=true,sharedCluster.exemptNamespaces={a}", kind: ValidatingAdmissionPolicyBinding, at: /spec/matchResources/namespaceSelector/matchExpressions, has: {key: kubernetes.io/metadata.name, operator: NotIn, values: [a]}}
- {kind: ValkeyCluster, at: /metadata/name, has: "on"}
- {set: name=shop, kind: ValkeyCluster, at: /metadata/name, has: shop}
- {set: 'labels.tier=1,labels.app\.kubernetes\.io/managed-by=me', kind: ValkeyCluster, at: /metadata/labels, has: {tier: "1", app.kubernetes.io/managed-by: Helm}}
- {set: annotations.note=true, kind: ValkeyCluster, at: /metadata/annotations/note, has: "true"}
- {set: spec.shards=null, kind: ValkeyCluster, at: /spec, has: {shards: 3, replicas: 1}}
- {json: 'spec.resources.limits={"cpu": 0.5, "memory": 1000000000}', kind: ValkeyCluster, at: /spec/resources/limits, has: {cpu: "0.5", memory: 1000000000}}
- {set: spec.replicasPerShard=2, kind: ValkeyCluster, at: /spec, has: {shards: 3, replicasPerShard: 2}}
- {json: spec.replicasPerShard=0, kind: ValkeyCluster, at: /spec, has: {shards: 3, replicasPerShard: 0}}
- {set: "preset=cache,spec.resources.limits.cpu=50m", kind: ValkeyCluster, at: /spec/resources, has: {limits: {cpu: 50m, memory: 1Gi}}}
- {set: "preset=cache,spec.resources.limits.cpu=500m", kind: ValkeyCluster, at: /spec/resources/requests/cpu, has: 100m}
- {set: preset=cache, json: 'spec.acl.users=[{"name": "a", "state": "Disabled", "password": {"secret": {"name": "b"}}}]', kind: ValkeyCluster, at: /spec/users, has: {name: a, enabled: false, passwordSecret: {name: b}}}
- {set: preset=cache, json: 'spec.acl.users=[{"name": "a", "password": {"type": "Any"}}]', kind: ValkeyCluster, at: /spec/users, has: {name: a, nopass: true}}
- {set: preset=cache, json: 'spec.acl.users=[{"name": "a", "password": {"type": "Disabled"}}]', kind: ValkeyCluster, at: /spec/users, has: {name: a, resetpass: true}}
# Without access to the API server, the chart cannot detect a rename or know that a cache is new.
- {kind: ValkeyCluster, at: /metadata/annotations/argocd.argoproj.io~1sync-options, has: Prune=false}
- {set: 'annotations.argocd\.argoproj\.io/sync-options=Prune=confirm', kind: ValkeyCluster, at: /metadata/annotations/argocd.argoproj.io~1sync-options, has: Prune=confirm}
- {set: preset=cache, kind: ValkeyCluster, at: /spec/failoverPolicy/giveUpShardAfterSeconds, has: 60, count: 0}
- {set: preset=cache, kind: ValkeyCluster, at: /spec/users, has: {name: default, enabled: false}}
- {set: "preset=cache,passwordOnlyClients=true", json: 'spec.users=[{"name": "app", "nopass": true, "keys": {"readOnly": ["a:*"]}}]', kind: ValkeyCluster, at: /spec/users,
   has: {name: default, keys: {readOnly: ["a:*"]}, passwordSecret: {name: valkey-on-default, generate: true}}}
- {set: "preset=cache,passwordOnlyClients=true", json: 'spec.users=[{"name": "default", "resetpass": true}]', kind: ValkeyCluster, at: /spec/users, has: {name: default, resetpass: true}}
- {set: "tls.issuer=ca,tls.certificate.secretName=mine", kind: ValkeyCluster, at: /spec/networking/tls/certificates/server/secretName, has: mine}
# `--reuse-values` from an older chart has no `tls.certificate`.
- {set: "tls.issuer=ca,tls.certificate=null", kind: Certificate, at: /spec/privateKey, has: {algorithm: ECDSA, size: 256, rotationPolicy: Always}}
- {set: "tls.issuer=ca,tls.certificate.privateKey.algorithm=RSA", kind: Certificate, at: /spec/privateKey, has: {algorithm: RSA, rotationPolicy: Always}}
- {set: "tls.issuer=ca,tls.certificate.privateKey.algorithm=RSA", kind: Certificate, at: /spec/usages, has: key encipherment}
- {set: tls.issuer=ca, json: 'tls.certificate={"privateKey": {"algorithm": "RSA", "size": 4096}, "dnsNames": ["a.svc"], "commonName": null, "usages": [], "isCA": false}', kind: Certificate, at: /spec,
   has: {secretName: valkey-on-tls, privateKey: {algorithm: RSA, size: 4096, rotationPolicy: Always}, dnsNames: [a.svc], isCA: false, issuerRef: {name: ca, kind: Issuer, group: cert-manager.io}}}
