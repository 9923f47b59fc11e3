{{- /*
Fails on a field that a CRD lacks. With helm 3 the API server would drop it and the install would succeed,
and a gate that is absent is open. The cluster's own CRD counts too, because helm never upgrades it.

Takes root, kind, specs (by their name in the values) and prefix (which goes before that name).
*/}}
{{- define "site.checkSpecs" }}
{{- $plural := print (lower .kind) "s" }}
{{- $shipped := .root.Subcharts.operator.Files.Get (printf "crds/%s.yaml" $plural) | fromYaml }}
{{- $installed := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $shipped.metadata.name }}
{{- $checks := list (list $shipped (printf "is not a field of %s: see docs/reference/crds.md" .kind)) }}
{{- if $installed }}
{{- $stale := printf "is missing from the cluster's older CRD of %s: run `kubectl apply --server-side --force-conflicts -f grid/deploy/crds`" .kind }}
{{- $checks = append $checks (list $installed $stale) }}
{{- end }}
{{- range $check := $checks }}
{{- $schema := (first (first $check).spec.versions).schema.openAPIV3Schema.properties.spec }}
{{- range $name, $spec := $.specs }}
{{- include "site.checkFields" (dict "value" $spec "schema" $schema "path" (print ($.prefix | default "") $name) "problem" (last $check)) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Takes value, its schema, its path, and the problem to report after the path of an unknown field. */}}
{{- define "site.checkFields" }}
{{- if and (kindIs "map" .value) (hasKey .schema "properties") }}
{{- range $name, $inner := .value }}
{{- $path := printf "%s.%s" $.path $name }}
{{- if hasKey $.schema.properties $name }}
{{- include "site.checkFields" (dict "value" $inner "schema" (get $.schema.properties $name) "path" $path "problem" $.problem) }}
{{- else if not (kindIs "invalid" $inner) }}
{{- fail (printf "%s %s" $path $.problem) }}
{{- end }}
{{- end }}
{{- else if and (kindIs "slice" .value) (hasKey .schema "items") }}
{{- range $index, $inner := .value }}
{{- include "site.checkFields" (dict "value" $inner "schema" $.schema.items "path" (printf "%s[%d]" $.path $index) "problem" $.problem) }}
{{- end }}
{{- end }}
{{- end }}
