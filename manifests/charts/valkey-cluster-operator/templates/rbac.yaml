---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator{{ include "valkey-cluster-operator.suffix" $ }}
rules:
{{- if not $.Values.namespaces }}
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/status
  verbs:
  - patch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/finalizers
  verbs:
  - update
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - pods/status
  verbs:
  - patch
- apiGroups:
  - ""
  resources:
  - services
  - configmaps
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - ""
  resources:
  - namespaces
  verbs:
  - list
  - watch
{{- end }}
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator{{ include "valkey-cluster-operator.suffix" $ }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: valkey-cluster-operator{{ include "valkey-cluster-operator.suffix" $ }}
subjects:
- kind: ServiceAccount
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator-lease
  namespace: {{ $.Release.Namespace | quote }}
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - create
  - update
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator-lease
  namespace: {{ $.Release.Namespace | quote }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: valkey-cluster-operator-lease
subjects:
- kind: ServiceAccount
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
{{- if $.Values.teamRoles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator-view{{ include "valkey-cluster-operator.suffix" $ }}
rules:
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/status
  - valkeyclusters/scale
  verbs:
  - get
{{- end }}
{{- if $.Values.teamRoles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator-edit{{ include "valkey-cluster-operator.suffix" $ }}
rules:
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - create
  - patch
  - update
  - delete
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/scale
  verbs:
  - patch
  - update
{{- end }}
{{- range $namespace := $.Values.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator
  namespace: {{ $namespace | quote }}
rules:
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/status
  verbs:
  - patch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/finalizers
  verbs:
  - update
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - pods/status
  verbs:
  - patch
- apiGroups:
  - ""
  resources:
  - services
  - configmaps
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
{{- end }}
{{- range $namespace := $.Values.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator
  namespace: {{ $namespace | quote }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: valkey-cluster-operator
subjects:
- kind: ServiceAccount
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
{{- end }}
