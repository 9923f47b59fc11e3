# The chart's `provider` profile.
listeners:
  - name: provider
    address: "${POD_IP}:8443"
    filter_chains: [main]
    tls:
      certificates:
        - cert_path: "${CERTS_DIR}/tls.crt"
          key_path: "${CERTS_DIR}/tls.key"
      client_ca:
        ca_path: "${CERTS_DIR}/ca.crt"
      client_cert_mode: require

filter_chains:
  - name: main
    filters:
      - filter: peer_identity_trust
        trusted_peers:
          - name: edge
            dns_name: edge.grid.internal
      - filter: request_id
      - filter: access_log
      - filter: json_body_field
        field: model
        header: X-Model
      - filter: provider_route
        provider_id: provider-gateway
      - filter: credential_inject
      - filter: load_balancer

topology:
  files: ["${GRID_DIR}/topology.json"]
  optional: true  # the gateway starts before the operator
  certs_dir: "${CERTS_DIR}"
  credentials_dir: "${CREDENTIALS_DIR}"
  cluster_defaults:
    connection_timeout_ms: 3000
    first_byte_timeout_ms: 120000
    read_timeout_ms: 60000

admin:
  address: "${POD_IP}:9901"
