# Default values for the operator chart. The comment directly above a value becomes its description in
# values.schema.json and the manual, so run `cargo xtask generate` after editing.

image:
  # Operator image registry.
  registry: "localhost"
  # Image repository. If it starts with a hostname, the default registry is ignored.
  repository: "valkey-cluster-operator"
  # Image tag. If both the tag and the digest are empty, the chart version is used.
  tag: "dev"
  # Image digest, which takes precedence over the tag. A released chart's default digest is ignored if
  # you set a different tag.
  digest: ""

# Pull secrets for the operator image, each in the form `{name: NAME}`.
imagePullSecrets: []

# Number of operator Pods. One is the leader and the rest are standbys. With a single Pod, no
# PodDisruptionBudget is created, because it would block every drain.
replicas: 2

# Namespaces to watch, or an empty list for all. They must already exist, because the operator gets a
# Role in each one instead of cluster-wide permissions.
namespaces: []

# Valkey image for new clusters without `spec.image`, for example from a mirror. If empty, this
# release's default is used. It is stored in the CRD, and existing clusters keep their image.
defaultImage: ""

crds:
  # Install and upgrade the CRD. If you run several operators in one Kubernetes cluster, enable this
  # for only one of them.
  install: true
  # Keep the CRD on uninstall. If false, uninstalling deletes all clusters and their data.
  keep: true

# Install the ValidatingAdmissionPolicy that enforces `spec.deletionProtection`, where supported
# (Kubernetes 1.30 or later). To render the chart for 1.29, run `helm template` with
# `--kube-version 1.29.0`. With `crds.keep`, Helm
# never deletes the policy or its binding, so clusters stay protected after an uninstall.
deletionProtection: true

# Add ValkeyCluster permissions to the built-in `view`, `edit` and `admin` roles.
teamRoles: true

# Grant `create` on `endpointslices/restricted`, which OpenShift requires for clusters that use
# hostnames with stable addresses.
restrictedEndpointSlices: false

sharedCluster:
  # Restrict what ValkeyCluster authors can access through the operator in a multi-tenant Kubernetes
  # cluster. This installs a ValidatingAdmissionPolicy, which requires Kubernetes 1.30. Clusters
  # without `spec.networking.allowedClients` then only accept clients from their own namespace. In the
  # lists below, a trailing `*` matches anything, and any other `*` matches letters, digits, `.`, `_`
  # and `-`. Existing clusters can keep the values they already use.
  enabled: false
  # Namespaces that are exempt from the policy.
  exemptNamespaces: []
  # Allowed values for `spec.image`, in addition to `defaultImage`.
  images:
    - docker.io/valkey/valkey:*
    - docker.io/valkey/valkey-bundle:*
    - valkey/valkey:*
    - valkey/valkey-bundle:*
  # Allowed images for sidecars, and for exporters other than the built-in one.
  sidecarImages: []
  # Secrets and ConfigMaps that a spec may refer to.
  secrets: ["valkey-*"]
  # ServiceAccounts that the Pods may use.
  serviceAccounts: []
  # PersistentVolumeClaims that backups and restores may use.
  claims: ["valkey-*"]
  # Allowed Service types for external access: `NodePort`, `LoadBalancer` or both.
  serviceTypes: []
  # Allowed storage endpoints, proxy URLs and import source addresses. The default Amazon, Google and
  # Azure endpoints are always allowed.
  endpoints: []
  # Allowed label and annotation keys on Pods and Services.
  metadataKeys: ["app.kubernetes.io/version", "prometheus.io/*"]
  # PriorityClasses that the Pods may use.
  priorityClasses: []
  # Taint keys that the Pods may tolerate.
  taints: []
  # Allow rules in `spec.networking.egress`.
  egressRules: false
  # Allow `spec.networking.allowedClients` to include other namespaces and IP blocks.
  foreignClients: false

# Additional labels for all objects in the chart.
labels: {}

# Additional labels for the operator's Pods.
podLabels: {}

# Resource requests and limits for each operator Pod.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 512Mi

networkPolicy:
  # NetworkPolicy peers that may connect to clusters without `spec.networking.allowedClients`. With
  # `[]`, only your own policies allow clients, so a default-deny policy stays in effect. With `null`,
  # each cluster's own default applies unless `sharedCluster.enabled` is true.
  defaultAllowedClients: null
  # Egress rules for the operator Pods, for namespaces that deny egress by default. `enabled` allows
  # traffic to every cluster's Pods, to DNS, and to ports 443 and 6443 on any address for the API
  # server. Use `rules` for additional NetworkPolicy `egress` rules.
  egress:
    enabled: false
    rules: []

# Node selector for the operator Pods, in addition to `kubernetes.io/os: linux`.
nodeSelector: {}

# Tolerations for the operator Pods. By default, they are evicted from a worker node that has been
# unreachable or not ready for 30 seconds.
tolerations:
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30

# Affinity rules for the operator Pods. They prefer different zones unless you set podAntiAffinity.
affinity: {}

# Existing PriorityClass for the operator Pods. If empty, the chart creates one.
priorityClassName: ""

# User and group ID to run the operator as. With `null`, it uses the ID from the image, or one
# assigned by a platform such as OpenShift.
runAsUser: null

# Log format: `json` or `text`. If empty, the operator uses `json`.
logFormat: ""

# Log level: `error`, `warn`, `info`, `debug` or `trace`, optionally per module. If empty, the
# operator uses `info,kube=warn`.
logLevel: ""

# Number of clusters to reconcile concurrently. With `null`, the operator uses 32.
concurrency: null

# Additional `env` entries for the operator container. The operator's `--help` lists the supported
# variables.
extraEnv: []

monitoring:
  # Create a ServiceMonitor for the Prometheus Operator.
  serviceMonitor: false
  # Create a PrometheusRule with the alerts, for the Prometheus Operator.
  rules: false
  # Create a ConfigMap for each dashboard, with the label that Grafana's sidecar looks for.
  dashboards: false
  # Additional labels for these objects, to match your Prometheus or Grafana selectors.
  labels: {}
  # Base URL that is prepended to `docs/runbooks/NAME.md` in each alert's `runbook_url` annotation. A
  # released chart points to its own version in the repository.
  runbookBase: ""
  # Per-alert overrides, such as `{ValkeyPodPending: {for: 30m}}`. `enabled: false` disables an alert.
  # `for`, `severity` and `expr` replace the defaults, while `labels` and `annotations` are merged.
  # `threshold` is the fraction of `maxmemory` for `ValkeyMemoryNearlyFull` (0.85), the days remaining
  # for `ValkeyCertificateExpiresSoon` (14), and a count for `ValkeyRepeatedFailures` (3 in an hour),
  # `ValkeyLoginsFailing` (5 in two minutes) and `ValkeyOperatorErrors` (10 in ten minutes). Each
  # problem fires only one alert, so do not rely on other alerts to cover a disabled one.
  alerts: {}
