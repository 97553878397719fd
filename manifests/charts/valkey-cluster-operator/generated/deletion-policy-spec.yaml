failurePolicy: Fail
matchConstraints:
  matchPolicy: Equivalent
  namespaceSelector: {}
  objectSelector: {}
  resourceRules:
  - apiGroups:
    - valkey.io
    apiVersions:
    - "*"
    operations:
    - DELETE
    resources:
    - valkeyclusters
    scope: Namespaced
validations:
- expression: "!has(oldObject.spec) || !has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection || has(namespaceObject.metadata.deletionTimestamp)"
  message: >-
    spec.deletionProtection is true. To delete this ValkeyCluster and all its data,
    set spec.deletionProtection to false first
  reason: Forbidden
