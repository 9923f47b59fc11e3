{{- /* The operator may read the tokens of the providers whose models it discovers, and no others. */}}
{{- $secrets := list }}
{{- range .Values.inferenceProviders }}
{{- if and (kindIs "map" .modelDiscovery) ((.auth).secretRef).name (not .auth.manual) }}
{{- $secrets = append $secrets .auth.secretRef.name }}
{{- end }}
{{- end }}
{{- if $secrets }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: grid-operator-discovery, namespace: {{ quote $.Release.Namespace }}}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ $secrets | uniq | toJson }}
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: grid-operator-discovery, namespace: {{ quote $.Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: grid-operator-discovery}
subjects:
  - {kind: ServiceAccount, name: grid-operator, namespace: {{ quote .Release.Namespace }}}
{{- end }}
