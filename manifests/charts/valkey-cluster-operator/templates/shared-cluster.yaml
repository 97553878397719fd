{{- /* The parentheses allow the values of a release without this group, as in `helm upgrade --reuse-values`. */}}
{{- if (.Values.sharedCluster).enabled }}
{{- $limits := .Values.sharedCluster }}
{{- $name := print "valkey-shared-cluster" (include "valkey-cluster-operator.suffix" .) }}
{{- $limit := "valkey-cluster-operator.limit" }}
{{- $refusal := "valkey-cluster-operator.refusal" }}

{{- /* Parts of a spec `s` that several limits need. */}}
{{- $containers := "s.?containers.orValue([])" }}
{{- $added := print $containers ".filter(c, !(c.name in ['server', 'metrics-exporter']))" }}
{{- $storages := "[s.?backup.?storage, s.?restore.?backup.?storage, s.?restore.?rdb.?storage].filter(t, t.hasValue()).map(t, t.value())" }}

{{- /*
The Secrets of a spec, by who gets their contents. Each group is a limit of its own, so that a Secret which a
cluster already has cannot be moved into a container. A user without the name of a Secret reads NAME-users.
*/}}
{{- $pullSecrets := "[s.?imagePullSecrets.orValue([]).map(p, p.?name.orValue(''))]" }}
{{- $userSecrets := `
[
  s.?users.orValue([])
    .filter(u, u.?enabled.orValue(true) != false && u.?nopass.orValue(false) != true && u.?resetpass.orValue(false) != true)
    .map(u, u.?passwordSecret.?name.orValue('') == '' ? variables.usersSecret : u.passwordSecret.name),
  s.?acl.?users.orValue([])
    .filter(u, u.?state.orValue('') != 'Disabled' && !(u.?password.?type.orValue('') in ['Any', 'Disabled']))
    .map(u, u.?password.?secret.?name.orValue('') == '' ? variables.usersSecret : u.password.secret.name)
]` }}
{{- $tlsSecrets := "[[s.?networking.?tls.?certificates.?server.?secretName.orValue('')]]" }}
{{- $caSecrets := `
[s.?networking.?tls.?clientAuth.orValue('')].filter(a, type(a) == map).map(a,
  a.?ca.orValue([]).map(c, c.?secretName.orValue('')) + a.?ca.orValue([]).map(c, c.?configMapName.orValue('')))` }}
{{- $transferSecrets := print `
[[s.?restore.?server.?secretName.orValue(''), s.?restore.?server.?tls.?caSecretName.orValue('')]]
+ ` $storages `.map(t, [
  t.?s3.?secretName.orValue(''), t.?s3.?caSecretName.orValue(''), t.?gcs.?secretName.orValue(''),
  t.?gcs.?caSecretName.orValue(''), t.?azure.?secretName.orValue(''), t.?azure.?caSecretName.orValue(''),
  t.?encryption.?secretName.orValue(''), t.?proxy.?secretName.orValue('')])` }}
{{- $containerSecrets := print $containers `.map(c,
  c.?env.orValue([]).map(e, e.?valueFrom.?secretKeyRef.?name.orValue(''))
  + c.?env.orValue([]).map(e, e.?valueFrom.?configMapKeyRef.?name.orValue(''))
  + c.?envFrom.orValue([]).map(e, e.?secretRef.?name.orValue(''))
  + c.?envFrom.orValue([]).map(e, e.?configMapRef.?name.orValue('')))` }}

{{- /* A bucket without a Secret is used with the cloud identity of the ServiceAccount, which may be default. */}}
{{- $byIdentity := "[t.?s3, t.?gcs, t.?azure].exists(b, b.hasValue() && !has(b.value().secretName))" }}
{{- $memberAccounts := "[[s.?serviceAccountName.orValue('')]]" }}
{{- $transferAccounts := print `
[
  [s.?backup.?serviceAccountName.orValue(''), s.?restore.?serviceAccountName.orValue('')],
  [s.?backup.?storage.orValue({})].filter(t, ` $byIdentity `).map(t, s.backup.?serviceAccountName.orValue('default')),
  ` $storages `.filter(t, has(s.restore) && ` $byIdentity `)
    .map(t, s.restore.?serviceAccountName.orValue(s.?backup.?serviceAccountName.orValue('default')))
]` }}

{{- /* An exporter with arguments or variables is redis_exporter, unless it has an image. */}}
{{- $exporter := .Files.Get "generated/default-exporter.yaml" | fromYaml }}
{{- $sidecars := print `
[
  ` $added `.map(c, c.?image.orValue('')),
  [s.?exporter.?image.orValue(
    size(s.?exporter.?args.orValue([])) > 0
    || ` $containers `.exists(c, c.name == 'metrics-exporter' && (has(c.env) || has(c.envFrom)))
    ? '` $exporter.image `' : '')]
]` }}

{{- $endpoints := print `
[[s.?restore.?server.?address.orValue('')]]
+ ` $storages `.map(t, [
  t.?s3.?endpoint.orValue(''), t.?gcs.?endpoint.orValue(''), t.?azure.?endpoint.orValue(''), t.?proxy.?url.orValue('')])` }}

{{- $keys := `
[s.?podMetadata.?labels, s.?podMetadata.?annotations, s.?serviceMetadata.?labels, s.?serviceMetadata.?annotations,
 s.?networking.?external.?serviceAnnotations].filter(m, m.hasValue() && m.value() != null).map(m,
   m.value().map(key, string(key) + '=' + string(m.value()[key])))` }}

{{- /* A toleration without a key tolerates every taint. */}}
{{- $taints := "[s.?scheduling.?tolerations.orValue([]).map(t, t.?key.orValue('') == '' ? '*' : t.key)]" }}

{{- $security := print `
` $containers `.filter(c, has(c.securityContext) || !(c.name in ['server', 'metrics-exporter']))
+ [s.?podSecurityContext, s.?exporter.?securityContext].filter(x, x.hasValue()).map(x, x.value())` }}
# Restricts what ValkeyCluster authors can access through the operator.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "valkey-cluster-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [valkey.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [valkeyclusters]
        scope: Namespaced
  variables:
    # The new spec and the stored one.
    - name: specs
      expression: "[dyn(object.spec), oldObject == null ? dyn({}) : dyn(oldObject.spec)]"
    - name: usersSecret
      expression: "dyn(string(dyn(object).metadata.name) + '-users')"
    - name: isRestricted
      expression: "dyn(namespaceObject).metadata.?labels[?'pod-security.kubernetes.io/enforce'].orValue('') == 'restricted'"
  validations:
    {{- include $limit (dict "what" "spec.image" "value" "images" "found" "[[s.?image.orValue('')]]"
          "allowed" (append $limits.images .Values.defaultImage | compact)) | indent 4 }}
    {{- include $limit (dict "what" "sidecar and exporter images" "value" "sidecarImages" "found" $sidecars
          "allowed" $limits.sidecarImages) | indent 4 }}
    {{- range list $pullSecrets $userSecrets $tlsSecrets $caSecrets $transferSecrets $containerSecrets }}
    {{- include $limit (dict "what" "the Secrets and ConfigMaps that a spec refers to, including NAME-users for a user without passwordSecret.name"
          "value" "secrets" "found" . "allowed" $limits.secrets) | indent 4 }}
    {{- end }}
    {{- range list $memberAccounts $transferAccounts }}
    {{- include $limit (dict "what" "serviceAccountName (if unset, a bucket without a Secret uses the default ServiceAccount)" "value" "serviceAccounts"
          "found" . "allowed" $limits.serviceAccounts) | indent 4 }}
    {{- end }}
    {{- include $limit (dict "what" "claimName" "value" "claims" "allowed" $limits.claims
          "found" (print "[" $storages ".map(t, t.?persistentVolumeClaim.?claimName.orValue(''))]")) | indent 4 }}
    {{- include $limit (dict "what" "spec.networking.external.mode" "value" "serviceTypes" "allowed" (prepend $limits.serviceTypes "SNI")
          "found" "[[s.?networking.?external.?mode.orValue('')]]") | indent 4 }}
    {{- include $limit (dict "what" "storage, proxy and import source endpoints" "value" "endpoints" "found" $endpoints
          "allowed" $limits.endpoints) | indent 4 }}
    {{- include $limit (dict "what" "label and annotation keys on Pods and Services" "value" "metadataKeys" "found" $keys
          "allowed" $limits.metadataKeys "suffix" "=(?s:.*)") | indent 4 }}
    {{- include $limit (dict "what" "priorityClassName" "value" "priorityClasses" "allowed" $limits.priorityClasses
          "found" "[[s.?scheduling.?priorityClassName.orValue('')]]") | indent 4 }}
    {{- include $limit (dict "what" "toleration keys" "value" "taints" "found" $taints "allowed" $limits.taints) | indent 4 }}
    {{- include $refusal (dict "found" $security "unless" "variables.isRestricted"
          "message" "Security contexts and sidecars require a namespace with the label pod-security.kubernetes.io/enforce=restricted. Remove them, or ask your platform team to add the label") | indent 4 }}
    {{- include $refusal (dict "found" "s.?scheduling.?affinity.?podAntiAffinity.?requiredDuringSchedulingIgnoredDuringExecution.orValue([])"
          "message" "A required podAntiAffinity could keep other teams' Pods off worker nodes. Use spec.scheduling.node.spread or a preferred anti-affinity") | indent 4 }}
    {{- if not $limits.egressRules }}
    {{- include $refusal (dict "found" "s.?networking.?egress.?members.orValue([]) + s.?networking.?egress.?transfers.orValue([])"
          "message" "This Kubernetes cluster does not allow rules in spec.networking.egress. Ask your platform team for a NetworkPolicy, or to set sharedCluster.egressRules") | indent 4 }}
    {{- end }}
    {{- if not $limits.foreignClients }}
    {{- include $refusal (dict "found" "s.?networking.?allowedClients.orValue([]).filter(p, has(p.namespaceSelector) || has(p.ipBlock))"
          "message" "In this Kubernetes cluster, spec.networking.allowedClients may only use podSelector. Ask your platform team for a NetworkPolicy, or to set sharedCluster.foreignClients") | indent 4 }}
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "valkey-cluster-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions:
    - Deny
  {{- if or .Values.namespaces $limits.exemptNamespaces }}
  matchResources:
    matchPolicy: Equivalent
    objectSelector: {}
    namespaceSelector:
      matchExpressions:
        {{- with .Values.namespaces }}
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
        {{- end }}
        {{- with $limits.exemptNamespaces }}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson . }}}
        {{- end }}
  {{- end }}
{{- end }}
