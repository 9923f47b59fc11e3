{{- /* Patches the kustomize base, so that both ways of installing share one source. */}}
{{- $env := dict "GRID_SITE" .Values.site "GRID_SWIM_ADVERTISE" .Values.advertise "GRID_GATEWAY_SERVICE" .Values.gatewayService }}
{{- if .Values.advertiseService }}
{{- $_ := set $env "GRID_SWIM_SERVICE" (empty (.Values.service.split).enabled | ternary "grid-swim" "grid-swim-udp") }}
{{- end }}
{{- $env = mergeOverwrite $env .Values.env }}

{{- $deployment := .Files.Get "workload/deployment.yaml" | fromYaml }}
{{- $pod := $deployment.spec.template }}
{{- $_ := set $deployment.metadata "namespace" .Release.Namespace }}
{{- $_ = set $deployment.spec "replicas" .Values.replicas }}
{{- $_ = set $pod.metadata "annotations" (dict "checksum/env" (toJson $env | sha256sum)) }}
{{- include "praxis.customize" (dict "Values" .Values "deployment" $deployment) }}
{{- /* The container's own variables hide those of the ConfigMap. */}}
{{- range (first $pod.spec.containers).env }}
{{- if and .value (hasKey $.Values.env .name) }}{{ $_ = set . "value" (get $.Values.env .name) }}{{ end }}
{{- end }}
{{- $_ = mergeOverwrite (first $pod.spec.containers) (pick .Values "image" "resources") }}
{{- $_ = set (first $pod.spec.volumes).secret "secretName" .Values.tlsSecret }}
{{- with (.Values.global).praxisImage }}{{ $_ = set (first $pod.spec.containers) "image" . }}{{ end }}
{{- with .Values.caConfigMap }}
{{- $items := list (dict "key" "tls.crt" "path" "tls.crt") (dict "key" "tls.key" "path" "tls.key") }}
{{- $secret := dict "name" $.Values.tlsSecret "optional" true "items" $items }}
{{- $_ = unset (first $pod.spec.volumes) "secret" }}
{{- $_ = set (first $pod.spec.volumes) "projected" (dict "sources" (list (dict "secret" $secret) (dict "configMap" (dict "name" .)))) }}
{{- end }}
{{ toYaml $deployment }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: grid-operator-env, namespace: {{ quote $.Release.Namespace }}}
data: {{ toJson $env }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: grid-operator, namespace: {{ quote $.Release.Namespace }}}
spec:
  maxUnavailable: 1
  selector: {{ toJson $deployment.spec.selector }}
