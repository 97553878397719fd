---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
{{- if not $.Values.priorityClassName }}
---
apiVersion: scheduling.k8s.io/v1
description: "The Valkey Cluster operator: members are bare pods and not replaced while it is not running."
globalDefault: false
kind: PriorityClass
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator{{ include "valkey-cluster-operator.suffix" $ }}
value: 1000000
{{- end }}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator{{ include "valkey-cluster-operator.suffix" $ }}
spec:
  distinguisherMethod:
    type: ByUser
  matchingPrecedence: 500
  priorityLevelConfiguration:
    name: leader-election
  rules:
  - resourceRules:
    - apiGroups:
      - coordination.k8s.io
      namespaces:
      - {{ $.Release.Namespace | quote }}
      resources:
      - leases
      verbs:
      - get
      - create
      - update
    - apiGroups:
      - ""
      namespaces:
      - {{ $.Release.Namespace | quote }}
      resources:
      - pods
      verbs:
      - get
    subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: valkey-cluster-operator
        namespace: {{ $.Release.Namespace | quote }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
spec:
  ingress:
  - ports:
    - port: 8080
      protocol: TCP
  podSelector:
    matchLabels:
      valkey.io/operator: valkey-cluster-operator
  policyTypes:
  - Ingress
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    valkey.io/operator: valkey-cluster-operator
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
spec:
  replicas: {{ int $.Values.replicas }}
  selector:
    matchLabels:
      app.kubernetes.io/instance: valkey-cluster-operator
      app.kubernetes.io/name: valkey-cluster-operator
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 1
    type: RollingUpdate
  template:
    metadata:
      labels:
        {{- include "valkey-cluster-operator.pod-labels" $ | nindent 8 }}
    spec:
      containers:
      - env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        {{- with $.Values.namespaces }}
        - name: VALKEY_OPERATOR_NAMESPACES
          value: {{ join "," . | quote }}
        {{- end }}
        {{- with $.Values.logFormat }}
        - name: VALKEY_OPERATOR_LOG_FORMAT
          value: {{ . | quote }}
        {{- end }}
        {{- with $.Values.logLevel }}
        - name: VALKEY_OPERATOR_LOG_LEVEL
          value: {{ . | quote }}
        {{- end }}
        {{- with $.Values.concurrency }}
        - name: VALKEY_OPERATOR_CONCURRENCY
          value: {{ int . | quote }}
        {{- end }}
        {{- with $.Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        image: {{ include "valkey-cluster-operator.image" $ | quote }}
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 3
          httpGet:
            path: /livez
            port: http
          periodSeconds: 10
          timeoutSeconds: 2
        name: operator
        ports:
        - containerPort: 8080
          name: http
          protocol: TCP
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 2
          timeoutSeconds: 2
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        {{- with $.Values.resources }}
        resources:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      enableServiceLinks: false
      priorityClassName: {{ $.Values.priorityClassName | default (print "valkey-cluster-operator" (include "valkey-cluster-operator.suffix" $)) }}
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
        {{- with $.Values.runAsUser }}
        runAsUser: {{ int64 . }}
        runAsGroup: {{ int64 . }}
        {{- end }}
      serviceAccountName: valkey-cluster-operator
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            valkey.io/operator: valkey-cluster-operator
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      {{- with $.Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- if gt (int $.Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator
  namespace: {{ $.Release.Namespace | quote }}
spec:
  minAvailable: 1
  selector:
    matchLabels:
      valkey.io/operator: valkey-cluster-operator
  unhealthyPodEvictionPolicy: AlwaysAllow
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  labels:
    valkey.io/operator: valkey-cluster-operator
    {{- include "valkey-cluster-operator.labels" $ | nindent 4 }}
  name: valkey-cluster-operator-metrics
  namespace: {{ $.Release.Namespace | quote }}
spec:
  ports:
  - name: metrics
    port: 8080
    protocol: TCP
    targetPort: http
  selector:
    valkey.io/operator: valkey-cluster-operator
