{{- if include "valkey-cluster-operator.protects-from-deletion" . }}
{{- $name := print "valkey-deletion-protection" (include "valkey-cluster-operator.suffix" .) }}
# Blocks deletion of a ValkeyCluster with spec.deletionProtection. Kept as long as the clusters are.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "valkey-cluster-operator.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  {{- .Files.Get "generated/deletion-policy-spec.yaml" | trim | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "valkey-cluster-operator.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  policyName: {{ $name }}
  validationActions:
    - Deny
{{- end }}
