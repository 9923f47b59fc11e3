{{- if .Values.serviceMonitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: "grid-operator-metrics"
  namespace: {{ quote $.Release.Namespace }}
  labels: {grid.praxis-proxy.io/metrics: "grid-operator"}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: "grid-operator"}
  ports: [{name: metrics, port: 9090, targetPort: admin}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: "grid-operator"
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  selector: {matchLabels: {grid.praxis-proxy.io/metrics: "grid-operator"}}
  endpoints: [{port: metrics}]
{{- end }}
{{- if (.Values.prometheusRule).enabled }}
---
{{- include "praxis.rules" (dict "root" . "name" "grid-operator" "source" "grid-operator" "job" "grid-operator-metrics") }}
{{- end }}
