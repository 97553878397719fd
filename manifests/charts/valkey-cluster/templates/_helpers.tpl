{{/* The name of the ValkeyCluster. */}}
{{- define "valkey-cluster.name" -}}
{{- .Values.name | default .Release.Name }}
{{- end }}

{{/*
Merges a list of maps into one string map without duplicate keys. The last map wins. toJson
avoids scientific notation for large numbers.
*/}}
{{- define "valkey-cluster.merge" -}}
{{- $all := dict }}
{{- range $map := . }}
{{- range $key, $value := $map }}
{{- $_ := set $all $key (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/*
Converts each decimal in a map to a string, in place. Fields such as `cpu` take an integer or a string,
so the API server would reject 0.5.
*/}}
{{- define "valkey-cluster.quote-fractions" -}}
{{- range $key, $value := . }}
  {{- if kindIs "map" $value }}
    {{- include "valkey-cluster.quote-fractions" $value }}
  {{- else if regexMatch "^-?[0-9]+[.]" (toJson $value) }}
    {{- $_ := set $ $key (toJson $value) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
The number of shards. The annotation valkey.io/chart-shards records `spec.shards` from the last
release. While that value stays the same, the cluster keeps its current shard count. Helm 4 would
otherwise fail with a conflict after `kubectl scale`, and the field is required, so the chart cannot
leave it out.
*/}}
{{- define "valkey-cluster.shards" -}}
{{- $wanted := .Values.spec.shards }}
{{- $live := lookup "valkey.io/v1alpha1" "ValkeyCluster" .Release.Namespace (include "valkey-cluster.name" .) }}
{{- $former := dig "metadata" "annotations" "valkey.io/chart-shards" "" $live }}
{{- if and $live (or (not $wanted) (eq (toJson $wanted) $former)) }}
{{- $live.spec.shards }}
{{- else }}
{{- $wanted | default 3 }}
{{- end }}
{{- end }}
