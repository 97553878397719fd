{{/*
One limit of the policy for shared clusters, as an item of `validations`.

`found` is a CEL expression over a spec `s`, and returns lists of the restricted values.
Each value has to match one of the patterns in `allowed`, followed by the regular expression `suffix`, or
be in the stored object already. An empty string means that the field is unset. A `*` inside a pattern
stays within one part of a URL or an image name, so that `https://*.example.com` cannot match a path.
*/}}
{{- define "valkey-cluster-operator.limit" }}
{{- $patterns := list "" }}
{{- range .allowed }}
{{- $start := regexQuoteMeta (trimSuffix "*" .) | replace "\\*" "[A-Za-z0-9._-]*" }}
{{- $patterns = append $patterns (print $start (ternary ".*" "" (hasSuffix "*" .)) ($.suffix | default "")) }}
{{- end }}
{{- $pattern := printf "^(%s)$" (join "|" $patterns) | toJson }}
{{- $listed := join ", " .allowed | default "none" }}
- expression: >-
    [variables.specs.map(s, {{ .found | trim | replace "\n" " " }})].all(found,
    found[0].all(values, values.all(value,
    string(value).matches({{ $pattern }}) || found[1].exists(before, value in before))))
  reason: Forbidden
  message: {{ printf "This Kubernetes cluster restricts %s. Allowed: %s. Use an allowed value, or ask your platform team to extend sharedCluster.%s" .what $listed .value | quote }}
{{- end }}

{{/*
One part of the spec that the policy rejects. `found` is a CEL expression over a spec `s`, and returns a
list of such parts. Parts already in the stored object stay allowed, and all are allowed if `unless` is true.
*/}}
{{- define "valkey-cluster-operator.refusal" }}
- expression: >-
    {{ .unless | default "false" }} ||
    [variables.specs.map(s, {{ .found | trim | replace "\n" " " }})].all(found, found[0].all(part, part in found[1]))
  reason: Forbidden
  message: {{ .message | quote }}
{{- end }}
