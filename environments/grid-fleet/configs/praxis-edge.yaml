# The public edge gateway of grid-edge, with what a fleet adds: the PROXY protocol, a store, quotas and
# shared session bindings.
#
# Every edge uses this file, with its own values of these environment variables:
#
#   POD_IP        listen address
#   GRID_GATEWAY  its name in the GridNetwork, and GRID_SITE its GridSite; overlays for others are rejected
#   GRID_DIR      grid-config.json and topology.json, as overlay-sync writes them
#   CERTS_DIR     tls.crt, tls.key, ca.crt: this edge's leaf and the grid's CA
#   PUBLIC_DIR    tls.crt, tls.key: the public server certificate, from a separate CA
#   AFFINITY_DIR  value: the session-affinity key, shared by all edges
#   STORE_DIR     value: the store's password
#   (beside this file)  api-keys.json: hashes of the customers' keys

listeners:
  - name: public
    address: "${POD_IP:-0.0.0.0}:8443"
    filter_chains: [observe, admit, route]
    max_connections: 1000
    downstream_read_timeout_ms: 30000
    downstream_keepalive_timeout_ms: 60000
    proxy_protocol:
      trusted_proxies: ["{{ services.grid-traffic-manager.address }}/32"]
    tls:
      certificates:
        - cert_path: "${PUBLIC_DIR:-/etc/praxis/public}/tls.crt"
          key_path: "${PUBLIC_DIR:-/etc/praxis/public}/tls.key"

# These times leave room for a busy laptop. Use the defaults in production.
store:
  url: "redis://{{ services.grid-store.address }}:6379/0"
  password_file: "${STORE_DIR:-/etc/praxis/store}/value"
  timeout_ms: 1000
  down_after_ms: 2000

filter_chains:
  - name: observe
    filters:
      # The verifier follows one request through every hop by this id.
      - filter: request_id
      - filter: access_log
      # The traffic manager does not read HTTP, so no forwarding header is trusted.
      - filter: forwarded_headers
        trusted_proxies: []

  - name: admit
    filters:
      - filter: api_key_auth
        file: api-keys.json
      - {filter: rate_limit, mode: per_ip, rate: 1000, burst: 2000}
      - {filter: rate_limit, mode: per_tenant, rate: 1000, burst: 2000}
      - {filter: concurrency_limit, max_requests: 800, max_per_tenant: 400}
      - {filter: body_limit, max_bytes: 4194304}
      - {filter: json_body_field, field: model, header: X-Model}
      # Authorization needs the model from the body, and must run before routing.
      - filter: model_authorization
        tenants:
          demo: ["*"]
          metered: ["*"]
      - filter: quota
        window_secs: 10
        default: {requests: 10000, tokens: 10000000}
        tenants:
          metered: {requests: 20}
        on_store_failure: local

  - name: route
    filters:
      - filter: grid_route
        overlay_file: "${GRID_DIR:-/etc/grid}/grid-config.json"
        expected_overlay_scope:
          network: production
          gateway: "${GRID_GATEWAY}"
          local_site: "${GRID_SITE}"
        local_region: "${GRID_REGION:-}"  # for the access log
        reload: {enabled: true, debounce_ms: 25, keep_last_good: true}
        affinity:
          session_header: X-Praxis-Session-ID
          secret_file: "${AFFINITY_DIR:-/etc/praxis/affinity}/value"
          algorithm: rendezvous
          max_session_id_bytes: 128
          shared: true
        # The lab's overlays expire after 30 s and are renewed after 15 s.
        overlay_age:
          degraded_after_seconds: 20
          not_ready_after_seconds: 30
          hard_expiry: serve
        spread: least_request
        max_attempts: 3
        attempts_secs: 10
      - filter: circuit_breaker
        clusters:
          - {name: "*", consecutive_failures: 10, recovery_window_secs: 2}
      - filter: load_balancer

# The operator renders the upstream clusters from the Active sites. An overlay only chooses among them.
topology:
  files: ["${GRID_DIR:-/etc/grid}/topology.json"]
  certs_dir: "${CERTS_DIR:-/etc/praxis/certs}"
  cluster_defaults:
    # The simulators answer in milliseconds. A real model needs minutes for the last two.
    connection_timeout_ms: 2000
    first_byte_timeout_ms: 5000
    read_timeout_ms: 5000
    max_connections: 512

# 9901 is for administrators, 9902 for Grid operators, which pin the certificate, and 9903 for a traffic
# manager. Do not bind them to a wildcard address.
admin:
  address: "${POD_IP:-127.0.0.1}:9901"
  readiness_address: "${POD_IP:-127.0.0.1}:9903"
  status:
    address: "${POD_IP:-127.0.0.1}:9902"
    tls:
      certificates:
        - cert_path: "${CERTS_DIR:-/etc/praxis/certs}/tls.crt"
          key_path: "${CERTS_DIR:-/etc/praxis/certs}/tls.key"
      client_ca: {ca_path: "${CERTS_DIR:-/etc/praxis/certs}/ca.crt"}
      client_cert_mode: require
      min_version: tls13

body_limits: {max_request_bytes: 4194304}

runtime:
  max_connections: 1200
  max_memory_bytes: 1073741824
  upstream_keepalive_pool_size: 128

shutdown_timeout_secs: 120
