# kubectl delete -f manifests/uninstall.yaml removes the operator, but keeps the CRD and all clusters.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: valkey-cluster-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: valkey-cluster-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: valkey-cluster-operator-lease
  namespace: valkey-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: valkey-cluster-operator-lease
  namespace: valkey-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: valkey-cluster-operator-view
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: valkey-cluster-operator-edit
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: valkey-cluster-operator
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: valkey-cluster-operator
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: v1
kind: Service
metadata:
  name: valkey-cluster-operator-metrics
  namespace: valkey-operator-system
