{{- if (.Values.tls).issuer }}
{{- $name := include "valkey-cluster.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $networking := (include "valkey-cluster.spec" . | fromYaml).networking }}
{{- $domain := $networking.clusterDomain | default "cluster.local" -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: valkey-{{ $name }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "valkey-cluster.merge" (list .Values.labels (dict "app.kubernetes.io/managed-by" .Release.Service)) | nindent 4 }}
  {{- if include "valkey-cluster.is-kept" . }}
  # A cluster that outlives its release still needs renewals.
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  secretName: {{ $networking.tls.certificates.server.secretName | quote }}
  commonName: valkey-{{ $name }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    {{- range list (print "valkey-" $name) (print "valkey-" $name "-primary") }}
    - {{ . }}
    - {{ . }}.{{ $namespace }}
    - {{ . }}.{{ $namespace }}.svc
    - {{ . }}.{{ $namespace }}.svc.{{ $domain }}
    {{- end }}
    - "*.internal-{{ $name }}-nodes.{{ $namespace }}.svc.{{ $domain }}"
    {{- with ($networking.external).domain }}
    - {{ print "*." . | quote }}
    {{- end }}
  issuerRef:
    name: {{ .Values.tls.issuer | quote }}
    kind: {{ .Values.tls.issuerKind | default "Issuer" | quote }}
    group: {{ .Values.tls.issuerGroup | default "cert-manager.io" | quote }}
{{- end }}
