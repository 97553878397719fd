{{- if not .Values.priorityClassName }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "valkey-cluster-operator.cluster-scoped-name" . }}
  labels:
    {{- include "valkey-cluster-operator.labels" . | nindent 4 }}
description: "For the Valkey Cluster operator. Valkey runs in bare Pods, which only the operator replaces."
# Above ordinary workloads, and below the system classes.
value: 1000000
globalDefault: false
{{- end }}
