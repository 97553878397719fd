{{- if (.Values.tls).issuer -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: valkey-{{ include "valkey-cluster.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "valkey-cluster.merge" (list .Values.labels (dict "app.kubernetes.io/managed-by" .Release.Service)) | nindent 4 }}
  {{- if include "valkey-cluster.is-kept" . }}
  # A cluster that outlives its release still needs renewals.
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  {{- include "valkey-cluster.certificate-spec" . | nindent 2 }}
{{- end }}
