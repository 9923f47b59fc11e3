# The chart's `edge` profile, once for each item of `edgeConfigs`. Paths start at .forge/runtime/edge.
listeners:
  - name: edge
    address: "${POD_IP:-0.0.0.0}:8443"
    filter_chains: [main]
    tls:
      certificates:
        - cert_path: public/tls.crt
          key_path: public/tls.key

filter_chains:
  - name: main
    filters:
      - filter: request_id
      - filter: access_log
      - filter: api_key_auth
        file: api-keys.json
      - filter: json_body_field
        field: model
        header: X-Model
      - filter: grid_route
        overlay_file: "{{ item.site }}/grid-config.json"
        overlay_age:
          degraded_after_seconds: 200
        affinity:
          secret_file: "${AFFINITY_DIR}/value"
        spread: least_request
        prefix_affinity: {{ item.prefixAffinity }}
        queue:
          timeout_secs: {{ item.queueSeconds }}
      - filter: circuit_breaker
        clusters:
          - name: "*"
            consecutive_failures: 10
            recovery_window_secs: 2
      - filter: load_balancer

topology:
  files: ["{{ item.site }}/topology.json"]
  certs_dir: tls
  cluster_defaults:
    connection_timeout_ms: 3000
    first_byte_timeout_ms: 120000
    read_timeout_ms: 60000

admin:
  address: "${POD_IP:-127.0.0.1}:9901"
