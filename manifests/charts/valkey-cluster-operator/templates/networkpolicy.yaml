{{- $egress := (.Values.networkPolicy | default dict).egress | default dict -}}
# Allows only health checks and metrics scrapes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: valkey-cluster-operator
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "valkey-cluster-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "valkey-cluster-operator.operator-label" . | nindent 6 }}
  policyTypes:
    - Ingress
    {{- if $egress.enabled }}
    - Egress
    {{- end }}
  ingress:
    - ports:
        - port: 8080
          protocol: TCP
  {{- if $egress.enabled }}
  egress:
    # The API server, which no label selects.
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
    # Valkey Pods, and backup, restore and import Pods.
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/managed-by: valkey-cluster-operator
      ports:
        - {port: 6379, protocol: TCP}
        - {port: 6380, protocol: TCP}
        - {port: 8080, protocol: TCP}
    # DNS, to resolve hostnames before the nodes announce them.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    {{- with $egress.rules }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
