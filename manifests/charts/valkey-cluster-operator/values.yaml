# Written by `cargo crdgen write .`.
image:
  # Registry of the operator's image.
  registry: "localhost"
  # Name of the image in the registry.
  repository: "valkey-cluster-operator"
  # Tag of the image.
  tag: "dev"
  # Digest of the image. It takes precedence over the tag.
  digest: ""
# Secrets for the registry.
imagePullSecrets: []
# Pods of the operator. One of them works, the others stand by.
replicas: 2
# Namespaces whose clusters the operator manages; empty for all. They must exist. The operator gets
# a Role in each of them instead of rights in the whole Kubernetes cluster.
namespaces: []
# Valkey image of new clusters without spec.image, for example from a mirror; empty for that of this
# release. It is part of the CustomResourceDefinition, and existing clusters keep their image.
defaultImage: ""
crds:
  # Install and upgrade the CustomResourceDefinition. Of several operators in a Kubernetes cluster,
  # only one installs it.
  install: true
  # Keep the CustomResourceDefinition on uninstall. Otherwise all clusters are deleted with their
  # data.
  keep: true
# Let users with the standard roles view, edit and admin see or change ValkeyClusters.
teamRoles: true
# More labels for all objects.
labels: {}
# More labels for the Pods.
podLabels: {}
# Of each Pod.
resources:
  limits:
    memory: 512Mi
  requests:
    cpu: 100m
    memory: 64Mi
# Labels of the workers that may run the Pods.
nodeSelector: {}
# By default, the Pods leave a worker that does not respond after 30 s.
tolerations:
  - effect: NoExecute
    key: node.kubernetes.io/not-ready
    operator: Exists
    tolerationSeconds: 30
  - effect: NoExecute
    key: node.kubernetes.io/unreachable
    operator: Exists
    tolerationSeconds: 30
# Affinity of the Pods.
affinity: {}
# An existing PriorityClass; empty to create one.
priorityClassName: ""
# User and group id. null if the platform selects them, as OpenShift does.
runAsUser: null
# json or text. Default: json.
logFormat: ""
# error, warn, info, debug or trace, also by part. Default: info,kube=warn.
logLevel: ""
# Clusters that are processed at one time. Default: 32.
concurrency: null
# More environment variables. `--help` of the operator lists those that it reads.
extraEnv: []
monitoring:
  # A ServiceMonitor for the Prometheus Operator.
  serviceMonitor: false
  # Alerts for the Prometheus Operator.
  rules: false
  # Dashboards for Grafana, as ConfigMaps for its sidecar.
  dashboards: false
  # More labels for these objects, by which Prometheus or Grafana select them.
  labels: {}
