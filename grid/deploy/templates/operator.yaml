{{- /* Patches the kustomize base, so that both ways of installing share one source. */}}
{{- $env := dict "GRID_SITE" .Values.site "GRID_SWIM_ADVERTISE" .Values.advertise "GRID_GATEWAY_SERVICE" .Values.gatewayService }}
{{- $env = mergeOverwrite $env .Values.env }}

{{- $deployment := .Files.Get "workload/deployment.yaml" | fromYaml }}
{{- $pod := $deployment.spec.template }}
{{- $_ := set $deployment.metadata "namespace" .Release.Namespace }}
{{- $_ = set $deployment.spec "replicas" .Values.replicas }}
{{- $_ = set $pod.metadata "annotations" (dict "checksum/env" (toJson $env | sha256sum)) }}
{{- $_ = mergeOverwrite $pod.spec (pick .Values "imagePullSecrets" "nodeSelector" "tolerations") }}
{{- $_ = mergeOverwrite (first $pod.spec.containers) (pick .Values "image" "resources") }}
{{- $_ = set (first $pod.spec.volumes).secret "secretName" .Values.tlsSecret }}

{{- $service := .Files.Get "swim/service.yaml" | fromYaml }}
{{- $_ = mergeOverwrite $service.metadata (dict "namespace" .Release.Namespace "annotations" .Values.service.annotations) }}
{{- $_ = set $service.spec "type" .Values.service.type }}
{{ toYaml $deployment }}
---
{{ toYaml $service }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: grid-operator-env}
data: {{ toJson $env }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: grid-operator}
spec:
  maxUnavailable: 1
  selector: {{ toJson $deployment.spec.selector }}
