{{/* The spec of the Certificate as YAML: the `tls.certificate` value on top of the defaults. */}}
{{- define "valkey-cluster.certificate-spec" -}}
{{- $given := .Values.tls.certificate | default dict }}
{{- $spec := include "valkey-cluster.certificate-defaults" . | fromYaml }}
{{- include "valkey-cluster.override" (list $spec $given) }}
{{- /* Without an algorithm, cert-manager uses RSA. */}}
{{- $algorithm := ($spec.privateKey).algorithm | default "RSA" }}
{{- if and $spec.privateKey (ne $algorithm "ECDSA") (not ($given.privateKey).size) }}
  {{- $_ := unset $spec.privateKey "size" }}
{{- end }}
{{- if and (eq $algorithm "RSA") (not (hasKey $given "usages")) }}
  {{- $_ := set $spec "usages" (append $spec.usages "key encipherment") }}
{{- end }}
{{- toYaml $spec }}
{{- end }}

{{/*
Takes two maps, and merges the second into the first, in place. Null, an empty string or an empty list removes a field.
*/}}
{{- define "valkey-cluster.override" -}}
{{- $target := first . }}
{{- range $key, $value := last . }}
  {{- if has (toJson $value) (list "null" `""` "[]") }}
    {{- $_ := unset $target $key }}
  {{- else if and (kindIs "map" $value) (kindIs "map" (get $target $key)) }}
    {{- include "valkey-cluster.override" (list (get $target $key) $value) }}
  {{- else }}
    {{- $_ := set $target $key $value }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "valkey-cluster.certificate-defaults" -}}
{{- $name := include "valkey-cluster.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $networking := (include "valkey-cluster.spec" . | fromYaml).networking }}
{{- $domain := $networking.clusterDomain | default "cluster.local" }}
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
