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
  failurePolicy: Fail
  # This field is atomic. Its defaults are spelled out so that a second field manager does not conflict.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [valkey.io]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [valkeyclusters]
        scope: Namespaced
  validations:
    # A terminating namespace deletes its Pods anyway, so a refusal would only leave it stuck.
    - expression: >-
        !has(oldObject.spec) || !has(oldObject.spec.deletionProtection)
        || !oldObject.spec.deletionProtection || has(namespaceObject.metadata.deletionTimestamp)
      message: >-
        spec.deletionProtection is true. To delete this ValkeyCluster and all its data,
        set spec.deletionProtection to false first
      reason: Forbidden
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
