# Rejects hand-written EndpointSlices unless their author has the permission that OpenShift checks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: restricted-slices}
spec:
  matchConstraints:
    objectSelector:
      matchExpressions:
      - {key: endpointslice.kubernetes.io/managed-by, operator: NotIn, values: [endpointslice-controller.k8s.io]}
    resourceRules:
    - {apiGroups: [discovery.k8s.io], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [endpointslices]}
  validations:
  - expression: authorizer.requestResource.subresource('restricted').check('create').allowed()
    message: endpoint addresses in the cluster's networks are restricted
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: restricted-slices}
spec: {policyName: restricted-slices, validationActions: [Deny]}
