{{- $site := .Values.operator.site }}
{{- $network := .Values.provider.network }}
{{- $namespace := .Release.Namespace }}

{{- $hasBudget := has (.Values.gridNetwork.budgetPolicy).mode (list "report" "enforce") }}
{{- $hasPrices := toJson .Values.inferenceProviders | regexMatch `"spending":` }}
{{- $refs := list }}
{{- range $gateway, $profile := dict "edge" "external" "consumer" "workload" }}
{{- if get $.Values.gateways $gateway }}
{{- $values := get $.Values $gateway }}
{{- if or (ne $values.site $site) (ne $values.network $network) }}
{{- fail (printf "set %s.site to operator.site, and %s.network to provider.network" $gateway $gateway) }}
{{- end }}
{{- $ref := dict "name" $values.name "namespace" $namespace "localSiteName" $site "profile" $profile }}
{{- $_ := set $ref "consumerConfig" (dict "enabled" true "configMapName" (print "grid-topology-" $values.name)) }}
{{- if ($values.status).enabled }}
{{- $_ = set $ref "statusEndpoint" (printf "https://%s-status.%s:9902/status" $values.name $namespace) }}
{{- else if $hasBudget }}
{{- fail (printf "gridNetwork.budgetPolicy needs %s.status.enabled: true, so that the operator can read the spend" $gateway) }}
{{- end }}
{{- $hasPrices = or $hasPrices (toJson (list $values.filters $values.config) | regexMatch `"(prices|paid|spending)":`) }}
{{- $refs = append $refs $ref }}
{{- end }}
{{- end }}
{{- if and $hasBudget $refs (not $hasPrices) }}
{{- fail "gridNetwork.budgetPolicy needs prices: `spending` in inferenceProviders, or a quota filter with prices in edge.filters or consumer.filters" }}
{{- end }}

{{- range $given := .Values.gridNetwork.gatewayRefs }}
{{- $ref := dict "namespace" ($given.namespace | default $namespace) }}
{{- range $refs }}
{{- if and (eq .name $given.name) (eq .namespace $ref.namespace) }}{{ $ref = . }}{{ end }}
{{- end }}
{{- if not $ref.name }}
{{- if and $given.externalEgress (not $given.localSiteName) (eq $ref.namespace $namespace) }}
{{- fail (printf "gridNetwork.gatewayRefs sets externalEgress for %s, which this chart does not install: correct its name, or set its localSiteName" $given.name) }}
{{- end }}
{{- $refs = append $refs $ref }}
{{- end }}
{{- $_ := mergeOverwrite $ref $given }}
{{- end }}

{{- /* Helm reads an empty value as null, so a forgotten amount would lift the cap. */}}
{{- range $name, $provider := .Values.inferenceProviders }}
{{- range $cap, $usd := pick (($provider).spending | default dict) "usdPerDay" "usdPerMonth" }}
{{- if kindIs "invalid" $usd }}
{{- fail (printf "inferenceProviders.%s.spending.%s is empty or null: write `%s: 100`, or replace the line with `unlimited: true`" $name $cap $cap) }}
{{- end }}
{{- end }}
{{- end }}

{{- $spec := dict "trust" .Values.trust "gatewayRefs" $refs }}
{{- $_ := set $spec "tls" (dict "swimKeyRef" (dict "name" "grid-swim-key" "namespace" $namespace)) }}
{{- /* A healthy server whose metrics cannot be read then still serves while no other is open. */}}
{{- $_ = set $spec "admissionPolicy" (dict "lastResort" "healthy") }}
{{- $role := "edge" }}
{{- if .Values.gateways.provider }}
{{- $service := printf "%s/%s:8443" $namespace .Values.provider.name }}
{{- if not (has .Values.operator.gatewayService (list "" $service)) }}{{ fail (print "set operator.gatewayService to " $service) }}{{ end }}
{{- $_ = set $spec "providerGateway" (dict "name" .Values.provider.name "namespace" $namespace) }}
{{- $keepsCaps := and (.Values.provider.persistence).enabled (include "gateway.countsTogether" (dict "Values" .Values.provider)) }}
{{- range $name, $provider := .Values.inferenceProviders }}
{{- $spending := $provider.spending | default dict }}
{{- $isUncapped := and (kindIs "invalid" $spending.usdPerDay) (kindIs "invalid" $spending.usdPerMonth) }}
{{- if not (or $keepsCaps $isUncapped) }}
{{- fail (printf "inferenceProviders.%s.spending has a cap, which the provider gateway must count: set `provider: {persistence: {enabled: true}, replicas: 1}`, or provider.config.store in place of replicas" $name) }}
{{- end }}
{{- end }}
{{- $role = empty $refs | ternary "provider" "combined" }}
{{- end }}
{{- $spec = mergeOverwrite $spec (omit .Values.gridNetwork "gatewayRefs") }}
{{- include "site.checkSpecs" (dict "root" $ "kind" "GridNetwork" "specs" (dict "gridNetwork" $spec)) }}
{{- include "site.checkSpecs" (dict "root" $ "kind" "GridSite" "specs" (dict "gridSite" .Values.gridSite)) }}
{{- include "site.checkSpecs" (dict "root" $ "kind" "InferenceProvider" "specs" .Values.inferenceProviders "prefix" "inferenceProviders.") }}
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridNetwork
metadata:
  name: {{ quote $network }}
  labels: {grid.praxis-proxy.io/auto-discover-sites: "true"}
spec: {{- $spec | toYaml | nindent 2 }}

{{- $sites := dict $site (mergeOverwrite (dict "role" $role) .Values.gridSite) }}
{{- range $kind, $specs := dict "GridSite" $sites "InferenceProvider" .Values.inferenceProviders }}
{{- range $name, $spec := $specs }}
---
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: {{ $kind }}
metadata:
  name: {{ quote $name }}
  {{- if and (eq $kind "GridSite") $.Values.siteLabels }}
  labels: {{ toJson $.Values.siteLabels }}
  {{- end }}
spec: {{- set (deepCopy $spec) "gridNetworkRef" $network | toYaml | nindent 2 }}
{{- end }}
{{- end }}
