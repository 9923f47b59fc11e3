{{- $consumer := eq .Values.profile "consumer" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "gateway.name" . | quote }}
  namespace: {{ quote $.Release.Namespace }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type | default ($consumer | ternary "ClusterIP" "LoadBalancer") }}
  selector: {grid.praxis-proxy.io/gateway: {{ include "gateway.name" . | quote }}}
  ports:
    - {name: api, port: {{ include "gateway.port" . }}, targetPort: api}
    {{- if .Values.service.readiness }}
    - {name: health, port: 9903, targetPort: health}
    {{- end }}
  {{- include "praxis.serviceFields" . | indent 2 }}
{{- if (.Values.status).enabled }}
---
# Its own Service, so that a public load balancer does not get the port.
apiVersion: v1
kind: Service
metadata: {name: "{{ include "gateway.name" . }}-status", namespace: {{ quote $.Release.Namespace }}}
spec:
  # An unready gateway still has spend and a reason to report.
  publishNotReadyAddresses: true
  selector: {grid.praxis-proxy.io/gateway: {{ include "gateway.name" . | quote }}}
  ports: [{name: status, port: 9902, targetPort: status}]
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ include "gateway.name" . | quote }}, namespace: {{ quote $.Release.Namespace }}}
spec:
  podSelector: {matchLabels: {grid.praxis-proxy.io/gateway: {{ include "gateway.name" . | quote }}}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: health}]
    {{- if not $consumer }}
    - ports: [{port: api}]
    {{- else if .Values.clients }}
    - {ports: [{port: api}], from: {{ toJson .Values.clients }}}
    {{- end }}
    {{- if (.Values.status).enabled }}
    - ports: [{port: status}]
      from: [{namespaceSelector: {}, podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}}]
    {{- end }}
    {{- if .Values.serviceMonitor.enabled }}
    - ports: [{port: admin}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote .Values.serviceMonitor.namespace }}}
    {{- end }}
