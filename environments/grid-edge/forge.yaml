# Two regions that serve one model, a control cluster, and two edge gateways that keep answering while
# providers come and go. See README.md for what to try; nothing here is specific to one runtime.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: grid-edge
spec:
  root: ../..
  runtime:
    provider: auto
    clusterPrefix: grid
  network:
    crossCluster: true
    dnsZone: grid.test
    loadBalancer: {type: metallb, poolSize: 16}

  inputs:
    - {name: GRID_BASE, default: "python:3.12-slim"}
    - {name: PRAXIS_COMPILE, default: auto}  # 0 builds faster, with an interpreted gateway
    - {name: US_PORT, default: "8443"}  # the edges' host ports; 0 picks a free one
    - {name: EU_PORT, default: "8444"}
  images:
    # One image holds every entry point. The embedded runtime runs the commands directly.
    - name: praxis-grid/praxis:dev
      build:
        context: ../..
        file: ../../grid/deploy/Containerfile
        args: {BASE: "${env:GRID_BASE}", PRAXIS_COMPILE: "${env:PRAXIS_COMPILE}", LEAN: "1"}
      process: []
      load: [all]

  certificates:
    authorities:
      - {name: grid-ca, commonName: Praxis Grid lab CA, organization: praxis-grid}
      - {name: public-ca, commonName: Praxis Grid public lab CA, organization: praxis-grid}
    leaves:
      - name: provider-east
        authority: grid-ca
        organization: praxis-grid
        sans: {dns: [provider-east.grid.internal]}
        secrets: [{cluster: provider-east, name: site-tls, namespace: grid-system}]
      - name: provider-west
        authority: grid-ca
        organization: praxis-grid
        sans: {dns: [provider-west.grid.internal]}
        secrets: [{cluster: provider-west, name: site-tls, namespace: grid-system}]
      - name: edge-control
        authority: grid-ca
        organization: praxis-grid
        sans: {dns: [edge-control.grid.internal]}
        secrets: [{cluster: edge-control, name: site-tls, namespace: grid-system}]
      - name: edge-us-east
        authority: grid-ca
        organization: praxis-grid
        sans: {dns: [edge-us-east.grid.internal]}
      - name: edge-eu-west
        authority: grid-ca
        organization: praxis-grid
        sans: {dns: [edge-eu-west.grid.internal]}
      # Signed by the grid's CA but not an edge: the verifier checks that gateways refuse it.
      - {name: stranger, authority: grid-ca, organization: somebody-else, sans: {dns: [stranger.grid.internal]}}
      # The public server certificate. Clients trust its CA; grid members do not.
      - name: public
        authority: public-ca
        organization: praxis-grid
        sans: {dns: [api.grid.test]}
        usages: [server]

  secrets:
    - {name: grid-swim-key, bytes: 32, encoding: raw}
    - {name: affinity-key, bytes: 32, encoding: hex}
    - {name: demo-api-key, bytes: 24, encoding: hex}
    - {name: provider-token, bytes: 24, encoding: hex}

  # Stacks that need no load-balancer address come first, so they run while MetalLB starts.
  clusters:
    - name: provider-east
      properties: {region: us-east, zone: us-east-1, operators: 1}
      stacks: [base, keys, provider-key, model-east, gateway, swim, place-provider-east, operator, grid, offers-east]
    - name: provider-west
      properties: {region: eu-west, zone: eu-west-1, operators: 1}
      stacks: [base, keys, provider-key, model-west, gateway, swim, place-provider-west, operator, grid, offers-west]
    - name: edge-control
      properties: {region: us-east, zone: us-east-2, operators: 2}
      stacks: [base, keys, sites, swim, place-edge-control, operator, grid-control, edge-config]

  stacks:
    base:
      description: Grid's CRDs, namespace and service accounts
      steps:
        - {type: manifest, path: ../../grid/deploy/crds}
        - {type: manifest, path: ../../grid/deploy/rbac}
        - {type: manifest, path: policies}
    swim:
      description: The operator's gossip address
      steps:
        - {type: manifest, path: ../../grid/deploy/swim}
        - type: capture
          resource: service/grid-swim
          namespace: grid-system
          jsonpath: "{.status.loadBalancer.ingress[0].ip}"
          key: swim-ip
          timeout: 60s
          interval: 200ms
    # Each operator's site settings. Routing policy is in the custom resources.
    place-provider-east:
      steps:
        - type: configmap
          name: grid-operator-env
          namespace: grid-system
          data:
            GRID_SITE: provider-east
            GRID_SWIM_ADVERTISE: "{{ captures.provider-east.swim-ip }}:7946"
            GRID_GATEWAY_SERVICE: grid-system/provider-gateway:8443
            GRID_LEASE_S: "20"
    place-provider-west:
      steps:
        - type: configmap
          name: grid-operator-env
          namespace: grid-system
          data:
            GRID_SITE: provider-west
            GRID_SWIM_ADVERTISE: "{{ captures.provider-west.swim-ip }}:7946"
            GRID_GATEWAY_SERVICE: grid-system/provider-gateway:8443
            GRID_LEASE_S: "20"
    place-edge-control:
      steps:
        - type: configmap
          name: grid-operator-env
          namespace: grid-system
          data:
            GRID_SITE: edge-control
            GRID_SWIM_ADVERTISE: "{{ captures.edge-control.swim-ip }}:7946"
            GRID_LEASE_S: "10"
    keys:
      description: The gossip encryption key
      steps:
        - type: secret
          name: grid-swim-key
          namespace: grid-system
          secrets: {key: grid-swim-key}
    operator:
      steps:
        - {type: template-manifest, path: manifests/operator.yaml}
    provider-key:
      description: The backend token that the provider gateway injects
      steps:
        - type: secret
          name: provider-credential
          namespace: grid-system
          secrets: {token: provider-token}
    model-east:
      description: Two equal simulators of one model
      steps:
        - {type: manifest, path: manifests/sim-a.yaml}
        - {type: manifest, path: manifests/sim-b.yaml}
        - type: capture
          resource: service/sim-a
          namespace: grid-system
          jsonpath: "{.spec.clusterIP}"
          key: sim-a-ip
          timeout: 30s
          interval: 200ms
        - type: capture
          resource: service/sim-b
          namespace: grid-system
          jsonpath: "{.spec.clusterIP}"
          key: sim-b-ip
          timeout: 30s
          interval: 200ms
    model-west:
      description: One simulator of the same model
      steps:
        - {type: manifest, path: manifests/sim.yaml}
        - type: capture
          resource: service/sim
          namespace: grid-system
          jsonpath: "{.spec.clusterIP}"
          key: sim-ip
          timeout: 30s
          interval: 200ms
    gateway:
      description: The provider gateway, which admits only edges over mutual TLS
      steps:
        - type: configmap
          name: provider-gateway
          namespace: grid-system
          files: {praxis.yaml: configs/praxis-provider.yaml}
        - {type: manifest, path: manifests/provider-gateway.yaml}
        - type: capture
          resource: service/provider-gateway
          namespace: grid-system
          jsonpath: "{.status.loadBalancer.ingress[0].ip}"
          key: gateway-ip
          timeout: 60s
          interval: 200ms
    sites:
      description: GridSites with their pinned certificates
      steps:
        - {type: template-manifest, path: manifests/sites.yaml}
    grid:
      description: The GridNetwork of a provider cluster
      steps:
        - {type: template-manifest, path: manifests/network.yaml}
        - {type: template-manifest, path: manifests/sites.yaml}
    offers-east:
      steps:
        - {type: template-manifest, path: manifests/offers-east.yaml}
        - {type: wait, resource: deployment/provider-gateway, namespace: grid-system, condition: available, timeout: 120s}
        - {type: wait, resource: deployment/grid-operator, namespace: grid-system, condition: available, timeout: 120s}
    offers-west:
      steps:
        - {type: template-manifest, path: manifests/offers-west.yaml}
        - {type: wait, resource: deployment/provider-gateway, namespace: grid-system, condition: available, timeout: 120s}
        - {type: wait, resource: deployment/grid-operator, namespace: grid-system, condition: available, timeout: 120s}
    grid-control:
      description: The GridNetwork of the control cluster, with its gateways
      steps:
        - {type: template-manifest, path: manifests/network-control.yaml}
        - {type: wait, resource: deployment/grid-operator, namespace: grid-system, condition: available, timeout: 120s}
        - {type: wait, resource: configmap/grid-overlay-production-edge-us-east, namespace: grid-system, condition: exists, timeout: 120s}
        - {type: wait, resource: configmap/grid-overlay-production-edge-eu-west, namespace: grid-system, condition: exists, timeout: 120s}
    edge-config:
      description: Configuration for the edges and overlay-sync
      steps:
        - {type: template-file, source: configs/praxis-edge.yaml, target: .forge/runtime/edge-us-east/config/praxis.yaml}
        - {type: template-file, source: configs/praxis-edge.yaml, target: .forge/runtime/edge-eu-west/config/praxis.yaml}
        - {type: template-file, source: configs/api-keys.json, target: .forge/runtime/edge-us-east/config/api-keys.json}
        - {type: template-file, source: configs/api-keys.json, target: .forge/runtime/edge-eu-west/config/api-keys.json}
        - type: kubeconfig
          serviceAccount: overlay-sync
          namespace: grid-system
          target: .forge/runtime/overlay-sync/kubeconfig
          context: edge-control
          address: network

  services:
    - name: grid-overlay-sync-us-east
      image: praxis-grid/praxis:dev
      network: environment
      args:
        - grid-overlay-sync
        - --context=edge-control
        - --namespace=grid-system
        - --configmap=grid-overlay-production-edge-us-east
        - --key=grid-config.json
        - --output=/var/lib/grid/grid-config.json
        - --expect-network=production
        - --expect-gateway=edge-us-east
        - --expect-site=edge-us-east
        - --health-addr={{ services.grid-overlay-sync-us-east.address }}:9902
      env: {KUBECONFIG: /etc/overlay-sync/kubeconfig}
      volumes:
        - {source: .forge/runtime/overlay-sync, target: /etc/overlay-sync, readOnly: true}
        - {source: .forge/runtime/edge-us-east/overlay, target: /var/lib/grid}
      restart: unless-stopped
      after: [edge-control/grid-control]
      healthCheck: {type: http, port: 9902, path: /readyz, interval: 500ms, timeout: 2s, retries: 180}
    - name: grid-overlay-sync-eu-west
      image: praxis-grid/praxis:dev
      network: environment
      args:
        - grid-overlay-sync
        - --context=edge-control
        - --namespace=grid-system
        - --configmap=grid-overlay-production-edge-eu-west
        - --key=grid-config.json
        - --output=/var/lib/grid/grid-config.json
        - --expect-network=production
        - --expect-gateway=edge-eu-west
        - --expect-site=edge-eu-west
        - --health-addr={{ services.grid-overlay-sync-eu-west.address }}:9902
      env: {KUBECONFIG: /etc/overlay-sync/kubeconfig}
      volumes:
        - {source: .forge/runtime/overlay-sync, target: /etc/overlay-sync, readOnly: true}
        - {source: .forge/runtime/edge-eu-west/overlay, target: /var/lib/grid}
      restart: unless-stopped
      after: [edge-control/grid-control]
      healthCheck: {type: http, port: 9902, path: /readyz, interval: 500ms, timeout: 2s, retries: 180}
    - name: grid-edge-us-east
      image: praxis-grid/praxis:dev
      network: environment
      dependsOn: [grid-overlay-sync-us-east]
      args: [praxis-edge, -c, /etc/praxis/config/praxis.yaml]
      env:
        GRID_GATEWAY: edge-us-east
        GRID_SITE: edge-us-east
        GRID_DIR: /etc/grid
        CERTS_DIR: /etc/praxis/certs
        PUBLIC_DIR: /etc/praxis/public
        AFFINITY_DIR: /etc/praxis/affinity
      ports: ["127.0.0.1:${env:US_PORT}:8443"]
      volumes:
        - {source: .forge/runtime/edge-us-east/config, target: /etc/praxis/config, readOnly: true}
        - {source: .forge/runtime/edge-us-east/overlay, target: /etc/grid, readOnly: true}
        - {source: .forge/runtime/certs/edge-us-east, target: /etc/praxis/certs, readOnly: true}
        - {source: .forge/runtime/certs/public, target: /etc/praxis/public, readOnly: true}
        - {source: .forge/secrets/affinity-key, target: /etc/praxis/affinity, readOnly: true}
      restart: unless-stopped
      healthCheck: {type: http, port: 9901, path: /readyz, interval: 500ms, timeout: 2s, retries: 180}
    - name: grid-edge-eu-west
      image: praxis-grid/praxis:dev
      network: environment
      dependsOn: [grid-overlay-sync-eu-west]
      args: [praxis-edge, -c, /etc/praxis/config/praxis.yaml]
      env:
        GRID_GATEWAY: edge-eu-west
        GRID_SITE: edge-eu-west
        GRID_DIR: /etc/grid
        CERTS_DIR: /etc/praxis/certs
        PUBLIC_DIR: /etc/praxis/public
        AFFINITY_DIR: /etc/praxis/affinity
      ports: ["127.0.0.1:${env:EU_PORT}:8443"]
      volumes:
        - {source: .forge/runtime/edge-eu-west/config, target: /etc/praxis/config, readOnly: true}
        - {source: .forge/runtime/edge-eu-west/overlay, target: /etc/grid, readOnly: true}
        - {source: .forge/runtime/certs/edge-eu-west, target: /etc/praxis/certs, readOnly: true}
        - {source: .forge/runtime/certs/public, target: /etc/praxis/public, readOnly: true}
        - {source: .forge/secrets/affinity-key, target: /etc/praxis/affinity, readOnly: true}
      restart: unless-stopped
      healthCheck: {type: http, port: 9901, path: /readyz, interval: 500ms, timeout: 2s, retries: 180}
