# Apart from site-tls, where cert-manager keeps only one CA.
apiVersion: v1
kind: ConfigMap
metadata: {name: grid-ca, namespace: {{ quote $.Release.Namespace }}}
data:
  ca.crt: {{ toJson .Values.trust.caBundle }}
{{- if .Values.certManager.enabled }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: site-ca, namespace: {{ quote $.Release.Namespace }}}
spec:
  ca: {secretName: site-ca}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: site-tls, namespace: {{ quote $.Release.Namespace }}}
spec:
  secretName: {{ quote .Values.operator.tlsSecret }}
  issuerRef: {name: site-ca}
  commonName: {{ quote .Values.operator.site }}
  dnsNames: ["{{ .Values.operator.site }}.{{ .Values.trust.domain }}"]
  duration: {{ quote .Values.certManager.duration }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
