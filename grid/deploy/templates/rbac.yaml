{{- range list "rbac/operator.yaml" "rbac/overlay-sync.yaml" }}
---
{{ $.Files.Get . | replace "grid-system" (quote $.Release.Namespace) }}
{{- end }}
