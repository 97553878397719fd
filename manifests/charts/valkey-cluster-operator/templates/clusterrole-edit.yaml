{{- if .Values.teamRoles }}
{{- $labels := include "valkey-cluster-operator.labels" . | fromYaml }}
{{- range list "edit" "admin" }}
{{- $_ := set $labels (print "rbac.authorization.k8s.io/aggregate-to-" .) "true" }}
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: valkey-cluster-operator-edit{{ include "valkey-cluster-operator.suffix" . }}
  labels:
    {{- toYaml $labels | nindent 4 }}
rules:
  - apiGroups: [valkey.io]
    resources: [valkeyclusters]
    verbs: [create, patch, update, delete]
  - apiGroups: [valkey.io]
    resources: [valkeyclusters/scale]
    verbs: [patch, update]
{{- end }}
