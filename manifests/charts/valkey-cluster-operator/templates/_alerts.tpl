{{/* The alert groups, with the overrides from `monitoring` applied. */}}
{{- define "valkey-cluster-operator.alert-groups" -}}
{{- $changes := .Values.monitoring.alerts | default dict }}
{{- $thresholds := include "valkey-cluster-operator.thresholds" . | fromYaml }}
{{- $groups := list }}
{{- range $group := (.Files.Get "generated/alerts.yaml" | fromYaml).groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- $change := get $changes $rule.alert | default dict }}
    {{- range $alert, $threshold := $thresholds }}
      {{- $_ := set $rule "expr" (replace (printf "${%s}" $alert) (toJson $threshold) $rule.expr) }}
    {{- end }}
    {{- with $.Values.monitoring.runbookBase }}
      {{- $_ := set $rule.annotations "runbook_url" (print (trimSuffix "/" .) "/" $rule.annotations.runbook_url) }}
    {{- end }}
    {{- $labels := list $rule.labels $change.labels (pick $change "severity") }}
    {{- $_ := set $rule "labels" (include "valkey-cluster-operator.merge" $labels | fromYaml) }}
    {{- $annotations := list $rule.annotations $change.annotations }}
    {{- $_ := set $rule "annotations" (include "valkey-cluster-operator.merge" $annotations | fromYaml) }}
    {{- if dig "enabled" true $change }}
      {{- $rules = append $rules (mergeOverwrite $rule (pick $change "expr" "for")) }}
    {{- end }}
  {{- end }}
  {{- if $rules }}
    {{- $groups = append $groups (set $group "rules" $rules) }}
  {{- end }}
{{- end }}
{{- toYaml $groups }}
{{- end }}

{{/* The threshold of each alert that has one. Expressions refer to it as ${ALERT}. */}}
{{- define "valkey-cluster-operator.thresholds" -}}
{{- $thresholds := .Files.Get "generated/thresholds.yaml" | fromYaml }}
{{- range $alert, $change := .Values.monitoring.alerts }}
  {{- if hasKey $change "threshold" }}
    {{- if not (hasKey $thresholds $alert) }}
      {{- fail (printf "The alert %s has no threshold: set its expr instead. Alerts with a threshold: %s." $alert (keys $thresholds | sortAlpha | join ", ")) }}
    {{- end }}
    {{- $_ := set $thresholds $alert (float64 $change.threshold) }}
  {{- end }}
{{- end }}
{{- toYaml $thresholds }}
{{- end }}
