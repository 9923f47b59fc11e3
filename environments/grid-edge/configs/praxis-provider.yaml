# A provider gateway: authenticates edges and forwards each candidate to its private backend.
#
# Forge renders this file for every region. Each has its own values of these environment variables:
#
#   POD_IP           listen address
#   CERTS_DIR        tls.crt, tls.key, ca.crt: the Secret site-tls
#   CREDENTIALS_DIR  a directory for each Secret that an InferenceProvider names
#   GRID_DIR         topology.json: the ConfigMap grid-routes-production

listeners:
  - name: grid
    address: "${POD_IP:-0.0.0.0}:8443"
    filter_chains: [provider]
    max_connections: 1000
    downstream_read_timeout_ms: 30000
    tls:
      certificates:
        - cert_path: "${CERTS_DIR:-/etc/praxis/certs}/tls.crt"
          key_path: "${CERTS_DIR:-/etc/praxis/certs}/tls.key"
      client_ca: {ca_path: "${CERTS_DIR:-/etc/praxis/certs}/ca.crt"}
      client_cert_mode: require

filter_chains:
  - name: provider
    filters:
      # Providers hold certificates from the same CA, so the edges are listed explicitly.
      - filter: peer_identity_trust
        trusted_peers:
          - repeat: edge in cluster.properties.edges
            name: edge-{{ edge.name }}
            organization: praxis-grid
            dns_name: edge-{{ edge.name }}.grid.internal
          - {name: workload, organization: praxis-grid, dns_name: workload.grid.internal}
      - filter: request_id
      - filter: access_log
      - {filter: concurrency_limit, max_requests: 800}
      - {filter: body_limit, max_bytes: 4194304}
      - {filter: json_body_field, field: model, header: X-Model}
      - filter: provider_route
        provider_id: provider-gateway
      # The backend's token is added only at the last hop.
      - filter: credential_inject
      - filter: load_balancer

# The operator renders the backends and routes from this cluster's InferenceProviders.
topology:
  files: ["${GRID_DIR:-/etc/grid}/topology.json"]
  optional: true  # the gateway may start before the operator
  certs_dir: "${CERTS_DIR:-/etc/praxis/certs}"
  credentials_dir: "${CREDENTIALS_DIR:-/etc/praxis/credentials}"
  cluster_defaults:
    connection_timeout_ms: 1500
    first_byte_timeout_ms: 120000
    read_timeout_ms: 120000
    max_connections: 512

admin:
  address: "${POD_IP:-127.0.0.1}:9901"

body_limits: {max_request_bytes: 4194304}

runtime:
  max_connections: 1200
  max_memory_bytes: 1073741824

shutdown_timeout_secs: 120
