# grid-edge behind one name: HAProxy in front of both edges, a Redis store that they share, and Prometheus.
# The clusters come from grid-edge's files. See ../grid-fleet/README.md.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: grid-fleet
spec:
  root: ../..
  runtime: {provider: auto, clusterPrefix: fleet}
  network:
    crossCluster: true
    dnsZone: grid.test
    loadBalancer: {type: metallb, poolSize: 16}

  inputs:
    - {name: GRID_BASE, default: "python:3.12-slim", secret: false}
    - {name: PRAXIS_COMPILE, default: auto, secret: false}  # 0 builds faster, with an interpreted gateway
    - {name: PORT, default: "9443", secret: false}  # the traffic manager's host port; 0 picks a free one
    - {name: US_PORT, default: "9444", secret: false}  # each edge on its own
    - {name: EU_PORT, default: "9445", secret: false}
    - {name: PROMETHEUS_PORT, default: "9490", secret: false}
  images:
    # One image holds every entry point. The embedded runtime runs the commands directly.
    - name: praxis-grid/praxis:dev
      build:
        context: ../..
        file: ../../grid/deploy/Containerfile
        args: {BASE: "${env:GRID_BASE}", PRAXIS_COMPILE: "${env:PRAXIS_COMPILE}", LEAN: "1"}
      process: []
      load: [all]
    - {name: "haproxy:2.8", process: [haproxy]}
    - {name: "redis:7.2", process: [redis-server]}
    - {name: "prom/prometheus:v2.53.4", process: [prometheus]}

  certificates:
    authorities:
      - {name: grid-ca, commonName: Praxis Grid lab CA, organization: praxis-grid}
      - {name: public-ca, commonName: Praxis Grid public lab CA, organization: praxis-grid}
    leaves:
      - &leaf {name: edge-us-east, sans: {dns: [edge-us-east.grid.internal]}, authority: grid-ca, organization: praxis-grid}
      - {<<: *leaf, name: edge-eu-west, sans: {dns: [edge-eu-west.grid.internal]}}
      - {<<: *leaf, name: edge-control, sans: {dns: [edge-control.grid.internal]},
         secrets: [&tls {cluster: edge-control, name: site-tls, namespace: grid-system}]}
      - {<<: *leaf, name: provider-east, sans: {dns: [provider-east.grid.internal]}, secrets: [{<<: *tls, cluster: provider-east}]}
      - {<<: *leaf, name: provider-west, sans: {dns: [provider-west.grid.internal]}, secrets: [{<<: *tls, cluster: provider-west}]}
      - {<<: *leaf, name: workload, sans: {dns: [workload.grid.internal]}, secrets: [{<<: *tls, name: workload-tls}]}
      # Signed by the grid's CA but not an edge: the verifier checks that gateways refuse it.
      - {<<: *leaf, name: stranger, sans: {dns: [stranger.grid.internal]}, organization: somebody-else}
      # The public server certificate. Clients trust its CA; grid members do not.
      - {<<: *leaf, name: public, sans: {dns: [api.grid.test]}, authority: public-ca, usages: [server]}

  secrets:
    - {name: grid-swim-key, bytes: 32, encoding: raw}
    - {name: affinity-key, bytes: 32, encoding: hex}
    - {name: demo-api-key, bytes: 24, encoding: hex}
    - {name: metered-api-key, bytes: 24, encoding: hex}
    - {name: store-password, bytes: 24, encoding: hex}
    - {name: provider-token, bytes: 24, encoding: hex}

  # Another provider region takes a leaf above, a site here and a cluster.
  x-sites: &sites
    - {name: provider-east, role: provider, region: us-east, zone: us-east-1}
    - {name: provider-west, role: provider, region: eu-west, zone: eu-west-1}
    - {name: edge-control, role: edge, region: us-east, zone: us-east-2}
    - {name: edge-us-east, role: edge, region: us-east, zone: us-east-3}
    - {name: edge-eu-west, role: edge, region: eu-west, zone: eu-west-3}
  clusters:
    - name: provider-east
      properties: {operators: 1, sites: *sites, sims: [{name: sim-a, offer: sim-a, provider: provider-east-a},
                                                       {name: sim-b, offer: sim-b, provider: provider-east-b}]}
      stacks: &provider [base, models, swim, provider]  # the first two run while MetalLB starts
    - {name: provider-west, stacks: *provider,
       properties: {operators: 1, sites: *sites, sims: [{name: sim, offer: sim-west, provider: provider-west}]}}
    - {name: edge-control, stacks: [base, swim, grid-control, edge-config], properties: {operators: 2, sites: *sites}}

  x-capture: &capture {type: capture, namespace: grid-system, timeout: 60s, interval: 200ms}
  x-wait: &wait {type: wait, namespace: grid-system, condition: available, timeout: 120s}
  x-operator-env: &operator-env {type: configmap, name: grid-operator-env, namespace: grid-system}
  x-site: &site {GRID_SITE: "{{ cluster.name }}", GRID_SWIM_ADVERTISE: "{{ captures[cluster.name].swim-ip }}:7946"}
  stacks:
    base:
      description: Grid's CRDs and accounts, the gossip key, and GridSites with pinned certificates
      steps:
        - {type: manifest, path: ../../grid/deploy/crds}
        - {type: manifest, path: ../../grid/deploy/rbac}
        - {type: manifest, path: ../grid-edge/policies}
        - {type: secret, name: grid-swim-key, namespace: grid-system, secrets: {key: grid-swim-key}}
        - {type: for-each, property: sites, steps: [{type: template-manifest, path: ../grid-edge/manifests/site.yaml}]}
    models:
      description: Simulated model servers behind a gateway that admits only edges, over mutual TLS
      steps:
        - {type: secret, name: provider-credential, namespace: grid-system, secrets: {token: provider-token}}
        - type: for-each
          property: sims
          steps:
            - {type: template-manifest, path: ../grid-edge/manifests/sim.yaml}
            - {<<: *capture, key: "{{ item.name }}", resource: "service/{{ item.name }}", jsonpath: "{.spec.clusterIP}"}
            - {type: template-manifest, path: ../grid-edge/manifests/offer.yaml}
        - {type: configmap, name: provider-gateway, namespace: grid-system, files: {praxis.yaml: ../grid-edge/configs/praxis-provider.yaml}}
        - {type: manifest, path: ../grid-edge/manifests/provider-gateway.yaml}
    swim:
      description: The operator's gossip address
      steps:
        - {type: manifest, path: ../../grid/deploy/swim}
        - {<<: *capture, key: swim-ip, resource: service/grid-swim, jsonpath: "{.status.loadBalancer.ingress[0].ip}"}
    provider:
      description: The operator and GridNetwork of a provider cluster
      steps:
        - {<<: *operator-env, data: {<<: *site, GRID_LEASE_S: "20", GRID_GATEWAY_SERVICE: "grid-system/provider-gateway:8443"}}
        - {type: template-manifest, path: ../grid-edge/manifests/operator.yaml}
        - {type: template-manifest, path: ../grid-edge/manifests/network.yaml}
        - {<<: *wait, resource: deployment/provider-gateway}
        - {<<: *wait, resource: deployment/grid-operator}
    grid-control:
      description: The operator and GridNetwork that render each edge's overlay and topology
      steps:
        - {<<: *operator-env, data: {<<: *site, GRID_LEASE_S: "10"}}
        - {type: template-manifest, path: ../grid-edge/manifests/operator.yaml}
        - {type: template-manifest, path: ../grid-edge/manifests/network-control.yaml}
        - {<<: *wait, resource: deployment/grid-operator}
        - {<<: *wait, resource: configmap/grid-overlay-production-edge-us-east, condition: exists}
        - {<<: *wait, resource: configmap/grid-topology-edge-us-east, condition: exists}
        - {<<: *wait, resource: configmap/grid-overlay-production-edge-eu-west, condition: exists}
        - {<<: *wait, resource: configmap/grid-topology-edge-eu-west, condition: exists}
    edge-config:
      description: Configuration for the edges, overlay-sync and Prometheus
      steps:
        - {type: template-file, source: configs/praxis-edge.yaml, target: .forge/runtime/edge-config/praxis.yaml}
        - {type: template-file, source: configs/api-keys.json, target: .forge/runtime/edge-config/api-keys.json}
        - {type: template-file, source: configs/prometheus.yaml, target: .forge/runtime/prometheus/config/prometheus.yaml}
        - {type: kubeconfig, serviceAccount: overlay-sync, namespace: grid-system, context: edge-control,
           address: network, target: .forge/runtime/overlay-sync/kubeconfig}

  x-service: &service {image: "praxis-grid/praxis:dev", network: environment, restart: unless-stopped}
  services:
    - &sync
      <<: *service
      name: grid-overlay-sync-us-east
      args: [grid-overlay-sync, --context=edge-control, --output=/var/lib/grid/grid-config.json,
             --configmap=grid-overlay-production-edge-us-east, --topology-configmap=grid-topology-edge-us-east,
             --expect-network=production, --expect-gateway=edge-us-east, --expect-site=edge-us-east,
             "--health-addr={{ services.grid-overlay-sync-us-east.address }}:9902"]
      env: {KUBECONFIG: /etc/overlay-sync/kubeconfig}
      volumes:
        - &kubeconfig {source: .forge/runtime/overlay-sync, target: /etc/overlay-sync, readOnly: true}
        - {source: .forge/runtime/edge-us-east/overlay, target: /var/lib/grid}
      after: [edge-control/grid-control]
      healthCheck: &ready {type: http, port: 9902, path: /readyz, interval: 500ms, timeout: 2s, retries: 180}
    - <<: *sync
      name: grid-overlay-sync-eu-west
      args: [grid-overlay-sync, --context=edge-control, --output=/var/lib/grid/grid-config.json,
             --configmap=grid-overlay-production-edge-eu-west, --topology-configmap=grid-topology-edge-eu-west,
             --expect-network=production, --expect-gateway=edge-eu-west, --expect-site=edge-eu-west,
             "--health-addr={{ services.grid-overlay-sync-eu-west.address }}:9902"]
      volumes: [*kubeconfig, {source: .forge/runtime/edge-eu-west/overlay, target: /var/lib/grid}]
    - &edge
      <<: *service
      name: grid-edge-us-east
      dependsOn: [grid-overlay-sync-us-east]
      args: [praxis-edge, -c, /etc/praxis/config/praxis.yaml]
      env: &env {GRID_GATEWAY: edge-us-east, GRID_SITE: edge-us-east, GRID_DIR: /etc/grid,
                 CERTS_DIR: /etc/praxis/certs, PUBLIC_DIR: /etc/praxis/public, AFFINITY_DIR: /etc/praxis/affinity,
                 STORE_DIR: /etc/praxis/store}
      ports: ["127.0.0.1:${env:US_PORT}:8443"]
      volumes:
        - &config {source: .forge/runtime/edge-config, target: /etc/praxis/config, readOnly: true}
        - &public {source: .forge/runtime/certs/public, target: /etc/praxis/public, readOnly: true}
        - &affinity {source: .forge/secrets/affinity-key, target: /etc/praxis/affinity, readOnly: true}
        - &store {source: .forge/secrets/store-password, target: /etc/praxis/store, readOnly: true}
        - {source: .forge/runtime/edge-us-east/overlay, target: /etc/grid, readOnly: true}
        - {source: .forge/runtime/certs/edge-us-east, target: /etc/praxis/certs, readOnly: true}
      healthCheck: {<<: *ready, port: 9901}
    - <<: *edge
      name: grid-edge-eu-west
      dependsOn: [grid-overlay-sync-eu-west]
      env: {<<: *env, GRID_GATEWAY: edge-eu-west, GRID_SITE: edge-eu-west}
      ports: ["127.0.0.1:${env:EU_PORT}:8443"]
      volumes: [*config, *public, *affinity, *store,
                {source: .forge/runtime/edge-eu-west/overlay, target: /etc/grid, readOnly: true},
                {source: .forge/runtime/certs/edge-eu-west, target: /etc/praxis/certs, readOnly: true}]

    # The edges do not depend on the store: they start and serve without it.
    - <<: *service
      name: grid-store
      image: "redis:7.2"
      # Redis gets only the password's hash. It keeps nothing on disk.
      args: [--bind, "{{ services.grid-store.address }}", --save, "", --maxmemory, 64mb,
             --user, default, "on", "#{{ secrets.store-password.sha256 }}", "~*", "+@all"]
      healthCheck: {type: tcp, port: 6379, interval: 200ms, retries: 300}
    - <<: *service
      name: grid-traffic-manager
      image: "haproxy:2.8"
      args: [-db, -f, /etc/traffic-manager/haproxy.cfg]
      env:
        EDGE_US_EAST: "{{ services.grid-edge-us-east.address }}"
        EDGE_EU_WEST: "{{ services.grid-edge-eu-west.address }}"
      ports: ["127.0.0.1:${env:PORT}:8443"]
      volumes: [{source: configs/haproxy, target: /etc/traffic-manager, readOnly: true, restartOnChange: true}]
      dependsOn: [grid-edge-us-east, grid-edge-eu-west]
      healthCheck: {<<: *ready, port: 8404}
    - <<: *service
      name: grid-prometheus
      image: "prom/prometheus:v2.53.4"
      args: [--config.file=/etc/monitoring/config/prometheus.yaml, --storage.tsdb.path=/var/lib/monitoring,
             --storage.tsdb.retention.time=1d, "--web.listen-address={{ services.grid-prometheus.address }}:9090"]
      ports: ["127.0.0.1:${env:PROMETHEUS_PORT}:9090"]
      volumes:
        - {source: .forge/runtime/prometheus/config, target: /etc/monitoring/config, readOnly: true, restartOnChange: true}
        - {source: monitoring/rules, target: /etc/monitoring/rules, readOnly: true, restartOnChange: true}
        - {source: .forge/runtime/prometheus/data, target: /var/lib/monitoring}
      healthCheck: {<<: *ready, port: 9090, path: /-/ready}
