{{- define "gateway.praxis" }}{{ mergeOverwrite (include "gateway.config" . | fromYaml) .Values.config | toYaml }}{{ end }}

{{- define "gateway.deployment" }}
{{- $name := include "gateway.name" . }}
{{- $secrets := dict "tls" .Values.tlsSecret }}
{{- if eq .Values.profile "edge" }}
{{- $secrets = merge $secrets (dict "public" .Values.publicTlsSecret "keys" .Values.keysSecret) }}
{{- end }}
{{- range .Values.credentialSecrets }}{{ $_ := set $secrets (print "credentials/" .) . }}{{ end }}
apiVersion: apps/v1
kind: {{ include "gateway.kind" . }}
metadata: {name: {{ quote $name }}, namespace: {{ quote $.Release.Namespace }}}
spec:
  {{- if not (.Values.autoscaling).enabled }}
  replicas: {{ .Values.replicas }}
  {{- else }}
  {{- /* Removing the field would set it to 1, so an upgrade repeats the autoscaler's count. */}}
  {{- with lookup "apps/v1" (include "gateway.kind" .) .Release.Namespace $name }}
  replicas: {{ max .spec.replicas $.Values.replicas }}
  {{- end }}
  {{- end }}
  {{- if (.Values.persistence).enabled }}
  serviceName: {{ quote $name }}
  podManagementPolicy: Parallel  # so that an unready pod holds up neither the others nor a rollback
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.persistence.size | default "1Gi" | quote }}}}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- else }}
  strategy: {rollingUpdate: {maxUnavailable: 0}}
  {{- end }}
  selector: {matchLabels: {grid.praxis-proxy.io/gateway: {{ quote $name }}}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: praxis-gateway, grid.praxis-proxy.io/gateway: {{ quote $name }}}
      # A rollout makes `helm upgrade --wait` fail on a configuration that the gateway rejects.
      annotations: {checksum/config: {{ include "gateway.praxis" . | sha256sum | quote }}}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds .Values.shutdownSeconds 5 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: gateway
          image: {{ (.Values.global).praxisImage | default .Values.image | quote }}
          command: [praxis-edge, -c, /etc/praxis/config/praxis.yaml]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: ADMIN_IP, value: {{ .Values.serviceMonitor.enabled | ternary "$(POD_IP)" "127.0.0.1" }}}
            {{- range $key, $value := .Values.env }}
            - {name: {{ quote $key }}, value: {{ quote $value }}}
            {{- end }}
          ports:
            - {name: api, containerPort: {{ include "gateway.port" . }}}
            - {name: admin, containerPort: 9901}
            - {name: health, containerPort: 9903}
            {{- if (.Values.status).enabled }}
            - {name: status, containerPort: 9902}
            {{- end }}
          startupProbe: {httpGet: {path: /livez, port: health}, periodSeconds: 1, failureThreshold: 120}
          livenessProbe: {httpGet: {path: /livez, port: health}, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /readyz, port: health}, periodSeconds: 2, timeoutSeconds: 3}
          lifecycle:
            preStop:
              exec:
                command:
                  - python3
                  - -c
                  - |
                    import http.client, os, time
                    admin = http.client.HTTPConnection(os.environ["ADMIN_IP"], 9901, timeout=5)
                    admin.request("POST", "/drain")
                    time.sleep({{ .Values.drainSeconds }})
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/praxis/config}
            - {name: grid, mountPath: /etc/grid}
            - {name: tmp, mountPath: /tmp}
            {{- if (.Values.persistence).enabled }}
            - {name: data, mountPath: /var/lib/praxis}
            {{- end }}
            {{- range $index, $path := keys $secrets | sortAlpha }}
            - {name: secret-{{ $index }}, mountPath: {{ print "/etc/praxis/" $path | quote }}}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ quote $name }}}}
        - {name: tmp, emptyDir: {}}
        - name: grid
          projected:
            sources:
              {{- if eq .Values.profile "provider" }}
              - configMap: {name: {{ print "grid-routes-" .Values.network | quote }}}
              {{- range include "gateway.networks" . | splitList " " | rest }}
              - configMap: {name: grid-routes-{{ . }}, items: [{key: topology.json, path: topology-{{ . }}.json}]}
              {{- end }}
              {{- else }}
              - configMap: {name: {{ print "grid-overlay-" .Values.network "-" $name | quote }}}
              - configMap: {name: {{ print "grid-topology-" $name | quote }}}
              {{- end }}
        {{- range $index, $path := keys $secrets | sortAlpha }}
        {{- if and (eq $path "tls") $.Values.caConfigMap }}
        - name: secret-{{ $index }}
          projected:
            sources:
              - secret: {name: {{ quote $.Values.tlsSecret }}, items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}
              - configMap: {name: {{ quote $.Values.caConfigMap }}}
        {{- else }}
        - {name: secret-{{ $index }}, secret: {secretName: {{ get $secrets $path | quote }}}}
        {{- end }}
        {{- end }}
{{- end }}

{{- $name := include "gateway.name" . }}
{{- $deployment := include "gateway.deployment" . | fromYaml }}
{{- with $deployment.Error }}{{ fail . }}{{ end }}
{{- include "praxis.customize" (dict "Values" .Values "deployment" $deployment) }}
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ quote $name }}, namespace: {{ quote $.Release.Namespace }}}
data:
  praxis.yaml: | {{- include "gateway.praxis" . | nindent 4 }}
---
{{ toYaml $deployment }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ quote $name }}, namespace: {{ quote $.Release.Namespace }}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {grid.praxis-proxy.io/gateway: {{ quote $name }}}}
