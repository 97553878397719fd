{{/* The spec of the ValkeyCluster as YAML: the `spec` value on top of the preset and the TLS settings. */}}
{{- define "valkey-cluster.spec" -}}
{{- $given := deepCopy .Values.spec }}
{{- $defaults := include "valkey-cluster.defaults" . | fromYaml }}
{{- $spec := mergeOverwrite (omit $defaults "users") $given }}
{{- /* Users are merged by name, so that adding one never enables the default user. */}}
{{- $names := list }}
{{- range $given.users }}
  {{- $names = append $names .name }}
{{- end }}
{{- range $defaults.users }}
  {{- if not (has .name $names) }}
    {{- $_ := set $spec "users" (append ($spec.users | default list) .) }}
  {{- end }}
{{- end }}
{{- toYaml $spec }}
{{- end }}

{{/* What the preset and the issuer contribute. The parentheses allow `--reuse-values` from a chart without `tls`. */}}
{{- define "valkey-cluster.defaults" -}}
{{- $name := include "valkey-cluster.name" . }}
{{- if .Values.preset }}
resources:
  limits: {memory: 1Gi}
  requests: {cpu: 100m}
maxBorrowedMemory: 100%
users:
  # Some client libraries need INFO, which is in the @dangerous category.
  - name: app
    commands: {allow: ["@all"], deny: ["@dangerous"]}
    permissions: "+info"
    keys: {readWrite: ["*"]}
    channels: {patterns: ["*"]}
    passwordSecret: {name: valkey-{{ $name }}-app, generate: true}
  - name: admin
    commands: {allow: ["@all"]}
    keys: {readWrite: ["*"]}
    channels: {patterns: ["*"]}
    passwordSecret: {name: valkey-{{ $name }}-admin, generate: true}
  - {name: default, enabled: false}
{{- end }}
{{- if eq (toString .Values.preset) "cache" }}
config:
  maxmemory-policy: allkeys-lru
  cluster-require-full-coverage: "no"
{{- else if eq (toString .Values.preset) "store" }}
  {{- if not (.Values.spec.backup).storage }}
    {{- fail "The store preset needs a place for its backups. Set spec.backup.storage to a bucket or a volume." }}
  {{- end }}
config:
  maxmemory-policy: noeviction
failoverPolicy: {mode: Safe}
deletionProtection: true
backup:
  continuous: true
  schedule: "@daily"
{{- end }}
{{- if (.Values.tls).issuer }}
networking:
  tls: {certificates: {server: {secretName: valkey-{{ $name }}-tls}}}
  discovery: {preferredEndpointType: Hostname}
{{- end }}
{{- end }}

{{/*
Non-empty if Helm must not delete the cluster. Its attempt to delete a protected one would fail, and leave the release
stuck in `uninstalling`.
*/}}
{{- define "valkey-cluster.is-kept" -}}
{{- $policy := get (.Values.annotations | default dict) "helm.sh/resource-policy" | toString }}
{{- if or (eq $policy "keep") (include "valkey-cluster.spec" . | fromYaml).deletionProtection }}true{{ end }}
{{- end }}
