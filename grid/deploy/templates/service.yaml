{{- $service := .Files.Get "swim/service.yaml" | fromYaml }}
{{- $_ := mergeOverwrite $service.metadata (dict "namespace" .Release.Namespace "annotations" .Values.service.annotations) }}
{{- $_ = mergeOverwrite $service.spec (include "praxis.serviceFields" . | fromYaml) }}
{{- $_ = set $service.spec "type" .Values.service.type }}
{{- if (.Values.service.split).enabled }}
{{- /* Neither keeps the name grid-swim: a patch cannot remove one of two ports that have the same number. */}}
{{- range $service.spec.ports }}
{{- $half := deepCopy $service }}
{{- $annotations := get $.Values.service.split (print (lower .protocol) "Annotations") | default dict }}
{{- $_ = mergeOverwrite $half.metadata (dict "name" (print "grid-swim-" (lower .protocol)) "annotations" $annotations) }}
{{- $_ = set $half.spec "ports" (list .) }}
---
{{ toYaml $half }}
{{- end }}
{{- else }}
{{ toYaml $service }}
{{- end }}
{{- if .Values.adminClients }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: grid-operator, namespace: {{ quote $.Release.Namespace }}}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: swim, protocol: UDP}, {port: swim-tcp}]
    - ports: [{port: admin}]
      from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}
        {{- toYaml .Values.adminClients | nindent 8 }}
{{- end }}
