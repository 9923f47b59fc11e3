{{- if .Values.serviceMonitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: "{{ include "gateway.name" . }}-metrics"
  namespace: {{ quote $.Release.Namespace }}
  labels: {grid.praxis-proxy.io/metrics: "{{ include "gateway.name" . }}"}
spec:
  clusterIP: None
  selector: {grid.praxis-proxy.io/gateway: "{{ include "gateway.name" . }}"}
  ports: [{name: metrics, port: 9090, targetPort: admin}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: "{{ include "gateway.name" . }}"
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  selector: {matchLabels: {grid.praxis-proxy.io/metrics: "{{ include "gateway.name" . }}"}}
  endpoints:
    - port: metrics
      # The rules and the dashboard tell gateways apart by this label.
      relabelings: [{action: replace, sourceLabels: [pod], targetLabel: edge}]
{{- end }}
{{- if (.Values.prometheusRule).enabled }}
{{- if eq .Values.profile "provider" }}
{{- fail "prometheusRule.enabled is for edges and consumers: a provider gateway's alerts would count each request twice" }}
{{- end }}
---
{{- include "praxis.rules" (dict "root" . "name" (include "gateway.name" .) "source" "praxis-edge" "job" (print (include "gateway.name" .) "-metrics")) }}
{{- end }}
