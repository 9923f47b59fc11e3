{{- define "gateway.name" }}{{ .Values.name | default .Release.Name }}{{ end }}
{{- define "gateway.kind" }}{{ if (.Values.persistence).enabled }}StatefulSet{{ else }}Deployment{{ end }}{{ end }}
{{- define "gateway.port" }}{{ eq .Values.profile "consumer" | ternary 8080 8443 }}{{ end }}

{{- /* The networks that the gateway serves, separated by spaces. */}}
{{- define "gateway.networks" }}
{{- if and .Values.additionalNetworks (ne .Values.profile "provider") }}
{{- fail "additionalNetworks is for a provider: install an edge or a consumer once for each network" }}
{{- end }}
{{- prepend (.Values.additionalNetworks | default list) .Values.network | uniq | join " " }}
{{- end }}

{{- /* "true" if the pods keep one count of what is spent: there is only one, or they share a store. */}}
{{- define "gateway.countsTogether" }}
{{- $pods := (.Values.autoscaling).enabled | default false | ternary (max .Values.replicas ((.Values.autoscaling).maxReplicas | default 10)) .Values.replicas }}
{{- if or (le (int $pods) 1) (.Values.config).store }}true{{ end }}
{{- end }}

{{- /*
"true" if the options of a usage filter have a cap or a budget.

Fails on a limit that is null: Helm reads an empty value as null, so the gateway could not refuse it.
*/}}
{{- define "gateway.limitsUsd" }}
{{- $limits := concat (list .) (values (.paid | default dict)) (values (.accounts | default dict)) }}
{{- range .upstreams }}{{ $limits = append $limits .spending }}{{ end }}
{{- $amounts := list }}
{{- range compact $limits }}
{{- range $name, $limit := pick . "usd_per_day" "usd_per_month" }}
{{- if kindIs "invalid" $limit }}
{{- fail (printf "%s in the usage filter is empty or null: write `%s: 100`, or remove the line for no limit" $name $name) }}
{{- end }}
{{- $amounts = concat $amounts (kindIs "map" $limit | ternary $limit (dict "all" $limit) | values) }}
{{- end }}
{{- end }}
{{- $found := false }}
{{- range $amounts }}{{ $found = or $found (not (kindIs "invalid" .)) }}{{ end }}
{{- if $found }}true{{ end }}
{{- end }}

{{- define "gateway.siteTls" }}
certificates: [{cert_path: /etc/praxis/tls/tls.crt, key_path: /etc/praxis/tls/tls.key}]
client_ca: {ca_path: /etc/praxis/tls/ca.crt}
client_cert_mode: require
{{- end }}

{{- define "gateway.config" }}
{{- $inference := .Files.Get "inference.yaml" | fromYaml }}
{{- /* A limit in `config` applies to the filter too. */}}
{{- $maxBytes := ((.Values.config).body_limits).max_request_bytes | default $inference.maxRequestBytes | int }}
{{- $edge := eq .Values.profile "edge" }}
{{- $provider := eq .Values.profile "provider" }}
{{- $keysFile := "/etc/praxis/keys/api-keys.json" }}
{{- if and $edge ((.Values.config).store).keys_secret_file }}
{{- if not (.Values.persistence).enabled }}
{{- fail "config.store.keys_secret_file needs persistence.enabled: true, or a replaced pod would forget the keys and their revocations" }}
{{- end }}
store: {keys_import_file: {{ $keysFile }}}
{{- $keysFile = "/var/lib/praxis/api-keys.json" }}
{{- end }}
{{- if and $provider (.Values.persistence).enabled (.Values.config).store }}
{{- /* An edge books the same requests, so under its prefix they would count twice. */}}
store: {key_prefix: "praxis:provider"}
{{- end }}
{{- /* Loopback serves `kubectl port-forward`. POD_IP is only the first address of a dual-stack pod. */}}
{{- $hosts := list (list .Values.profile "${POD_IP}") (list "loopback" "127.0.0.1") }}
{{- if or .Values.service.ipFamilies (hasSuffix "DualStack" (.Values.service.ipFamilyPolicy | default "")) }}
{{- $hosts = list (list .Values.profile "0.0.0.0") (list (print .Values.profile "-ipv6") "[::]") }}
{{- end }}
listeners:
  {{- range $hosts }}
  - name: {{ first . }}
    address: "{{ last . }}:{{ include "gateway.port" $ }}"
    filter_chains: [main]
    {{- if not $provider }}
    stream_keepalive_ms: {{ int $inference.streamKeepaliveMs }}
    {{- end }}
    {{- if $edge }}
    tls:
      certificates: [{cert_path: /etc/praxis/public/tls.crt, key_path: /etc/praxis/public/tls.key}]
    {{- else if $provider }}
    tls: {{- include "gateway.siteTls" $ | indent 6 }}
    {{- end }}
  {{- end }}
filter_chains:
  - name: main
    filters:
      {{- if $provider }}
      {{- if not (or .Values.trustedPeers .Values.trustGridSites) }}
      {{- fail "set trustGridSites, or set trustedPeers to the DNS names of the gateways that may call" }}
      {{- end }}
      - filter: peer_identity_trust
        {{- if .Values.trustGridSites }}
        topology_peers: true
        {{- end }}
        {{- with .Values.trustedPeers }}
        trusted_peers:
          {{- range . }}
          - {name: {{ quote . }}, dns_name: {{ quote . }}}
          {{- end }}
        {{- end }}
      {{- end }}
      - filter: request_id
      - filter: access_log
      {{- if $edge }}
      - {filter: api_key_auth, file: {{ $keysFile }}}
      {{- end }}
      - {filter: json_body_field, field: model, header: X-Model, max_body_bytes: {{ $maxBytes }}}
      {{- $usage := dict }}
      {{- if $edge }}
      {{- $usage = dict "filter" "usage" "request_usage" (list "*") "request_external_usage" false }}
      {{- end }}
      {{- $keepsCaps := and (.Values.persistence).enabled (include "gateway.countsTogether" .) }}
      {{- $rewrites := list }}
      {{- range .Values.filters }}
      {{- if eq (toString .filter) "usage" }}
      {{- range $option, $value := . }}{{ $_ := set $usage $option $value }}{{ end }}
      {{- else if eq (toString .filter) "upstream_rewrite" }}
      {{- $rewrites = append $rewrites . }}
      {{- else }}
      - {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if $provider }}
      {{- if and $keepsCaps (not $usage) }}{{ $usage = dict "filter" "usage" "priced_only" true }}{{ end }}
      {{- if and $usage (not $keepsCaps) }}{{ $_ := set $usage "provider_caps" false }}{{ end }}
      - filter: provider_route
        provider_id: {{ include "gateway.name" . | quote }}
        topology_paths: {{ toJson $inference.paths }}
      {{- else }}
      {{- /* A consumer needs the prices in the providers' `spending`, and spares other requests the metering. */}}
      {{- if not $usage }}{{ $usage = dict "filter" "usage" "priced_only" true }}{{ end }}
      - filter: grid_route
        overlay_file: /etc/grid/grid-config.json
        expected_overlay_scope:
          network: {{ quote .Values.network }}
          gateway: {{ include "gateway.name" . | quote }}
          local_site: {{ required "set site to the gateway's localSiteName" .Values.site | quote }}
        overlay_age: {degraded_after_seconds: 200}  # the default maxAge of 5m is renewed after 150 s
        {{- if and .Values.region (not (hasKey (.Values.routing | default dict) "local_region")) }}
        local_region: {{ quote .Values.region }}
        {{- end }}
        {{- if and (.Values.routing).prefix_affinity (not $edge) (not .Values.routing.affinity) }}
        {{- fail "routing.prefix_affinity needs a key: list its Secret in credentialSecrets, and set routing.affinity.secret_file to /etc/praxis/credentials/SECRET/KEY" }}
        {{- end }}
        {{- .Values.routing | default (dict "spread" "least_request") | toYaml | nindent 8 }}
        {{- if and $edge (not (.Values.routing).affinity) }}
        affinity: {session_header: X-Praxis-Session-ID, secret_file: /etc/praxis/keys/affinity-key}
        {{- end }}
      {{- end }}
      {{- with $usage }}
      {{- if and (include "gateway.limitsUsd" .) (not (include "gateway.countsTogether" $)) }}
      {{- fail "each pod would spend the whole of a limit in USD in the usage filter: set `replicas: 1` without autoscaling, or `config: {store: {url: redis://HOST:6379/0}}`" }}
      {{- end }}
      {{- if and (include "gateway.limitsUsd" .) (not (hasPrefix "/tmp/" (toString .file))) (not ($.Values.persistence).enabled) }}
      {{- fail "a new pod would forget what was spent under the limit in USD in the usage filter: set `persistence: {enabled: true}`" }}
      {{- end }}
      {{- if ($.Values.persistence).enabled }}{{ $_ := merge . (dict "file" "/var/lib/praxis/usage.db") }}{{ end }}
      {{- if and $edge ($.Values.persistence).enabled (not (hasKey . "spend_path")) }}{{ $_ := set . "spend_path" "/v1/spend" }}{{ end }}
      - {{ toJson . }}
      {{- end }}
      {{- range $rewrites }}
      - {{ toJson . }}
      {{- end }}
      - filter: credential_inject
      - filter: load_balancer
topology:
  files:
    - /etc/grid/topology.json
    {{- range include "gateway.networks" . | splitList " " | rest }}
    - /etc/grid/topology-{{ . }}.json
    {{- end }}
  certs_dir: /etc/praxis/tls
  credentials_dir: /etc/praxis/credentials
  cluster_defaults:
    connection_timeout_ms: 3000
    first_byte_timeout_ms: {{ int $inference.timeoutMs }}
    read_timeout_ms: {{ int $inference.timeoutMs }}
body_limits: {max_request_bytes: {{ $maxBytes }}}
admin:
  address: "${ADMIN_IP}:9901"
  readiness_address: "${POD_IP}:9903"
  {{- if (.Values.status).enabled }}
  status:
    address: "${POD_IP}:9902"
    tls: {{- include "gateway.siteTls" . | indent 6 }}
  {{- end }}
shutdown_timeout_secs: {{ .Values.shutdownSeconds }}
{{- end }}
