{{- if (.Values.autoscaling).enabled }}
{{- $scaling := .Values.autoscaling }}
{{- $targets := dict "praxis_open_streams" $scaling.openStreams "praxis_queue_length" $scaling.queueLength "praxis_first_token_seconds" (divf $scaling.firstTokenMs 1000) }}
{{- if not (values $targets | compact) }}{{ fail "set one of autoscaling.openStreams, queueLength and firstTokenMs" }}{{ end }}
{{- if lt (int $scaling.maxReplicas) (int .Values.replicas) }}{{ fail "autoscaling.maxReplicas must be at least replicas" }}{{ end }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: {{ include "gateway.name" . | quote }}, namespace: {{ quote $.Release.Namespace }}}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: {{ include "gateway.kind" . }}, name: {{ include "gateway.name" . | quote }}}
  minReplicas: {{ .Values.replicas }}
  maxReplicas: {{ $scaling.maxReplicas }}
  metrics:
    {{- range $name, $target := $targets }}
    {{- if $target }}
    - type: Pods
      pods:
        metric: {name: {{ $name }}}
        target: {type: AverageValue, averageValue: {{ quote $target }}}
    {{- end }}
    {{- end }}
{{- end }}
