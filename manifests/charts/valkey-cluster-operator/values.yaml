# Values of the operator's chart. The comment directly above a value is its description in
# values.schema.json and in the manual: run `cargo xtask generate` after a change.

image:
  # Registry of the operator's image.
  registry: "localhost"
  # Name of the image in the registry. If it begins with a host, the default registry is left out.
  repository: "valkey-cluster-operator"
  # Tag of the image. If tag and digest are empty, it is the version of the chart.
  tag: "dev"
  # Digest of the image. It takes precedence over the tag. The default digest of a released chart
  # is left out if you set another tag.
  digest: ""

# Secrets with which the workers log in to the registry, each in the form `{name: NAME}`.
imagePullSecrets: []

# Number of Pods of the operator. One of them is the leader, and the others stand by. With a single
# Pod the chart creates no PodDisruptionBudget, because it would block every drain.
replicas: 2

# Namespaces whose clusters the operator manages. An empty list means all. The namespaces must
# exist: the operator gets a Role in each of them instead of rights in the whole Kubernetes cluster.
namespaces: []

# Valkey image of new clusters that have no `spec.image`, for example from a mirror. If it is empty,
# the default of this release applies. It becomes part of the CustomResourceDefinition, and existing
# clusters keep their image.
defaultImage: ""

crds:
  # Install and upgrade the CustomResourceDefinition. If a Kubernetes cluster has several operators,
  # only one of them installs it.
  install: true
  # Keep the CustomResourceDefinition on uninstall. Otherwise all clusters are deleted with their
  # data.
  keep: true

# Install the ValidatingAdmissionPolicy that enforces `spec.deletionProtection`, if Kubernetes has
# that kind (1.30 or newer). For `helm template`, add
# `--api-versions admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy`. With `crds.keep`, Helm
# never deletes the policy and its binding, so that the clusters stay protected after an uninstall.
deletionProtection: true

# Let users with the standard roles `view`, `edit` and `admin` see or change ValkeyClusters.
teamRoles: true

sharedCluster:
  # Limit what the author of a ValkeyCluster can obtain through the operator, for a Kubernetes cluster
  # that teams share. This installs a ValidatingAdmissionPolicy, which needs Kubernetes 1.30. Clusters
  # without `spec.networking.allowedClients` then admit only the Pods of their namespace. In the lists
  # below, `*` at the end stands for any text, and elsewhere for letters, digits, `.`, `_` and `-`. A value
  # that a cluster already has stays allowed there.
  enabled: false
  # Namespaces in which the policy does not apply.
  exemptNamespaces: []
  # Allowed values of `spec.image`, besides `defaultImage`.
  images:
    - docker.io/valkey/valkey:*
    - docker.io/valkey/valkey-bundle:*
    - valkey/valkey:*
    - valkey/valkey-bundle:*
  # Allowed images of added containers, and of exporters other than the operator's own.
  sidecarImages: []
  # Names of the Secrets and ConfigMaps that a spec may refer to.
  secrets: ["valkey-*"]
  # Names of the ServiceAccounts that the Pods may use.
  serviceAccounts: []
  # Names of the PersistentVolumeClaims for backups and restores.
  claims: ["valkey-*"]
  # Allowed types of Services for external access: `NodePort`, `LoadBalancer` or both.
  serviceTypes: []
  # Allowed endpoints of storages, URLs of proxies, and addresses of imported servers. The default
  # endpoints of Amazon, Google and Azure are always allowed.
  endpoints: []
  # Allowed keys of labels and annotations on Pods and Services.
  metadataKeys: ["app.kubernetes.io/version", "prometheus.io/*"]
  # Names of the PriorityClasses that the Pods may use.
  priorityClasses: []
  # Keys of the taints that the Pods may tolerate.
  taints: []
  # Allow rules in `spec.networking.egress`.
  egressRules: false
  # Allow `spec.networking.allowedClients` to admit other namespaces and IP blocks.
  foreignClients: false

# Additional labels for all objects of the chart.
labels: {}

# Additional labels for the operator's Pods.
podLabels: {}

# Requests and limits of each Pod of the operator.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 512Mi

networkPolicy:
  # Clients of the clusters without `spec.networking.allowedClients`, as the peers of a NetworkPolicy.
  # With `[]`, only your own policies admit clients, so that a default-deny policy stays in force. With
  # `null`, all may connect, unless `sharedCluster.enabled` is true.
  defaultAllowedClients: null
  # Egress of the operator's Pods, for a namespace that denies it by default. With `enabled`, they
  # may reach the members of all clusters, the ports 443 and 6443 of any address for the API server,
  # and whatever `rules` add in the form of a NetworkPolicy's `egress`.
  egress:
    enabled: false
    rules: []

# Labels of the workers that may run the operator's Pods, besides `kubernetes.io/os: linux`.
nodeSelector: {}

# Tolerations of the operator's Pods. By default, the Pods leave a worker that has not responded for
# 30 seconds.
tolerations:
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30

# Affinity of the operator's Pods.
affinity: {}

# Name of an existing PriorityClass for the operator's Pods. If it is empty, the chart creates one.
priorityClassName: ""

# User and group id of the operator's process. With `null`, the id of the image applies, or the one
# that a platform such as OpenShift assigns.
runAsUser: null

# Format of the log, `json` or `text`. If it is empty, the operator uses `json`.
logFormat: ""

# Level of the log: `error`, `warn`, `info`, `debug` or `trace`, also for single parts. If it is
# empty, the operator uses `info,kube=warn`.
logLevel: ""

# Number of clusters that are processed at the same time. With `null`, the operator uses 32.
concurrency: null

# Additional environment variables of the operator, in the form of a container's `env`. Its `--help`
# lists those that it reads.
extraEnv: []

monitoring:
  # Create a ServiceMonitor for the Prometheus Operator.
  serviceMonitor: false
  # Create a PrometheusRule with the alerts, for the Prometheus Operator.
  rules: false
  # Create a ConfigMap for each dashboard, with the label that Grafana's sidecar looks for.
  dashboards: false
  # Additional labels for these objects, by which Prometheus or Grafana select them.
  labels: {}
  # Address that stands in front of `docs/runbooks/NAME.md` in the annotation `runbook_url` of each
  # alert. A released chart has that of its version in the repository.
  runbookBase: ""
  # Changes of single alerts by their names, such as `{ValkeyPodPending: {for: 30m}}`.
  # `enabled: false` leaves an alert out. `for`, `severity` and `expr` replace those of the rule,
  # and `labels` and `annotations` add to it. `threshold` is the share of `maxmemory` for
  # `ValkeyMemoryNearlyFull` (0.85) and `ValkeyMemoryFull` (0.95), the days that are left for
  # `ValkeyCertificateExpiresSoon` (14), and the errors in ten minutes for `ValkeyOperatorErrors`
  # (10). One fault raises one alert, so no other alert takes the place of one that is left out.
  alerts: {}
