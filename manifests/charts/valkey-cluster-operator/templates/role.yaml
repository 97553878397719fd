{{- range $namespace := .Values.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: valkey-cluster-operator
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
rules:
  {{- include "valkey-cluster-operator.namespace-rules" $ | nindent 2 }}
{{- end }}
