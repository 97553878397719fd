{{- $spec := include "valkey-cluster.spec" . | fromYaml }}
{{- include "valkey-cluster.quote-fractions" $spec }}
{{- $_ := set $spec "shards" (include "valkey-cluster.shards" . | int) }}
{{- $ownLabels := dict "app.kubernetes.io/managed-by" .Release.Service }}
{{- $ownAnnotations := dict "valkey.io/chart-shards" (.Values.spec.shards | default "") }}
{{- if include "valkey-cluster.is-kept" . }}
  {{- $_ := set $ownAnnotations "helm.sh/resource-policy" "keep" }}
{{- end -}}
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: {{ include "valkey-cluster.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "valkey-cluster.merge" (list .Values.labels $ownLabels) | nindent 4 }}
  annotations:
    {{- include "valkey-cluster.merge" (list .Values.annotations $ownAnnotations) | nindent 4 }}
spec:
  {{- toYaml $spec | nindent 2 }}
