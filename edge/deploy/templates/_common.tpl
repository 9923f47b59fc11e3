{{- /*
The same file is in both charts. `helm upgrade --reuse-values` ignores values.yaml, so any value here may be missing.
*/}}

{{- /* Applies the values to `.deployment`, in place. */}}
{{- define "praxis.customize" }}
{{- $values := .Values }}
{{- $pod := .deployment.spec.template }}
{{- $container := first $pod.spec.containers }}
{{- $_ := mergeOverwrite $pod.spec (pick $values "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName") }}
{{- with $values.annotations }}{{ $_ = set $.deployment.metadata "annotations" . }}{{ end }}
{{- $_ = merge $pod.metadata (dict "annotations" ($values.podAnnotations | default dict) "labels" ($values.podLabels | default dict)) }}

{{- if or $values.omitUser ($values.global).omitUser }}
{{- $_ = set $pod.spec "securityContext" (omit $pod.spec.securityContext "runAsUser" "runAsGroup" "fsGroup") }}
{{- end }}
{{- range $key, $value := $values.podSecurityContext }}{{ $_ = set $pod.spec.securityContext $key $value }}{{ end }}
{{- range $key, $value := $values.securityContext }}{{ $_ = set $container.securityContext $key $value }}{{ end }}

{{- $spread := $values.topologySpreadConstraints }}
{{- if kindIs "invalid" $spread }}
{{- $spread = list (dict "topologyKey" "kubernetes.io/hostname") (dict "topologyKey" "topology.kubernetes.io/zone") }}
{{- end }}
{{- $constraints := list }}
{{- range $spread }}
{{- $constraint := dict "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" "labelSelector" $.deployment.spec.selector }}
{{- range $key, $value := . }}{{ $_ = set $constraint $key $value }}{{ end }}
{{- $constraints = append $constraints $constraint }}
{{- end }}
{{- $_ = set $pod.spec "topologySpreadConstraints" $constraints }}
{{- end }}

{{- /* The fields of a Service's spec that `service` sets, as YAML. */}}
{{- define "praxis.serviceFields" }}
{{- range $key, $value := omit .Values.service "type" "annotations" "split" "readiness" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
A PrometheusRule from the plain rule files in rules/, whose job `.source` becomes this release's `.job`.
The Prometheus Operator names a job after its Service. Each result carries the job and the namespace, so that
releases which share a Prometheus stay apart.
*/}}
{{- define "praxis.rules" }}
{{- if not .root.Values.serviceMonitor.enabled }}{{ fail "prometheusRule.enabled needs serviceMonitor.enabled" }}{{ end }}
{{- $values := .root.Values.prometheusRule }}
{{- $own := dict "job" .job "namespace" .root.Release.Namespace }}
{{- $selector := printf "job=%q, namespace=%q" $own.job $own.namespace }}
{{- $groups := list }}
{{- range $path, $_ := .root.Files.Glob "rules/*.yaml" }}
{{- range ($.root.Files.Get $path | fromYaml).groups }}
{{- range .rules }}
{{- $expr := replace (printf "job=%q" $.source) $selector .expr }}
{{- $_ := set . "expr" (regexReplaceAll `praxis:\w+:\w+` $expr (printf "${0}{%s}" $selector)) }}
{{- $extra := hasKey . "alert" | ternary $values.alertLabels dict | default dict }}
{{- $_ = set . "labels" (merge dict $own $extra (.labels | default dict)) }}
{{- end }}
{{- $groups = append $groups . }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote .name }}
  namespace: {{ quote .root.Release.Namespace }}
  labels: {{ toJson ($values.labels | default .root.Values.serviceMonitor.labels) }}
spec: {{- dict "groups" $groups | toYaml | nindent 2 }}
{{- end }}
