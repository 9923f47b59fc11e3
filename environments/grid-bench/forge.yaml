# The lab of `grid-e2e bench`: three sites with the install guide's settings, and eight edges.
# It has no model servers. The benchmark adds them, and starts the edges that a workload needs.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: grid-bench
spec:
  root: ../..
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
    clusterPrefix: bench
  network:
    crossCluster: true
    loadBalancer:
      type: metallb
      poolSize: 96  # one address for each simulator

  lists:
    sites: [home, east, west]
    overlays: [front, home]
    # `config` is one of the edgeConfigs below, and `overlay` is its site.
    edges:
      - {name: edge-1, config: default, overlay: front}
      - {name: edge-2, config: default, overlay: front}
      - {name: edge-3, config: default, overlay: front}
      - {name: edge-4, config: default, overlay: front}
      - {name: edge-prefix-1, config: prefix, overlay: front}
      - {name: edge-prefix-2, config: prefix, overlay: front}
      - {name: edge-prefix-3, config: prefix, overlay: front}
      - {name: edge-home, config: home, overlay: home}
      - {name: edge-short-queue, config: short-queue, overlay: home}

  inputs:
    - name: GRID_BASE
      default: python:3.14-slim
      secret: false
  images:
    - name: praxis-grid/praxis:dev
      build:
        context: ../..
        file: ../../grid/deploy/Containerfile
        args:
          BASE: ${env:GRID_BASE}
          LEAN: "1"
      process: []
      load: [all]

  certificates:
    authorities:
      - name: grid-ca
      - name: public-ca
    leaves:
      - repeat: site in lists.sites
        name: "{{ site }}"
        authority: grid-ca
        sans:
          dns:
            - "{{ site }}.grid.internal"
        secrets:
          - cluster: "{{ site }}"
            name: site-tls
            namespace: grid-system
      - name: edge
        authority: grid-ca
        sans:
          dns: [edge.grid.internal]
        directory: .forge/runtime/edge/tls
      - name: public
        authority: public-ca
        sans:
          dns: [api.grid.test]
        directory: .forge/runtime/edge/public

  secrets:
    - name: grid-swim-key
      encoding: raw
    - name: affinity-key
    - name: provider-token
    - name: big-api-key
    - name: small-api-key

  clusters:
    - name: home
      allowUncheckedRules: true  # matters only without a CEL engine; the tests check these objects
      stacks: [site, edges]
      properties:
        operators: 1
        # Each is a variant of configs/edge.yaml. From the site `front`, all providers are equally far.
        edgeConfigs:
          - name: default
            site: front
            prefixAffinity: "false"
            queueSeconds: 30
          - name: prefix
            site: front
            prefixAffinity: "true"
            queueSeconds: 30
          - name: home
            site: home
            prefixAffinity: "false"
            queueSeconds: 30
          - name: short-queue
            site: home
            prefixAffinity: "false"
            queueSeconds: 4
    - name: east
      stacks: [site, network]
      properties:
        operators: 1
    - name: west
      extends: east

  stacks:
    site:
      description: An operator and a provider gateway
      steps:
        - type: manifest
          path: ../../grid/deploy/crds
        - type: manifest
          path: ../../grid/deploy/rbac
        - type: manifest
          path: ../../grid/deploy/swim
        - type: template-manifest
          path: manifests/sites.yaml
          awaitReady: false   # `front` is only a place: it has no certificate, and is never Ready
        - type: secret
          name: grid-swim-key
          namespace: grid-system
          secrets:
            key: grid-swim-key
        - type: secret  # the gateway's Deployment mounts it
          name: provider-credential
          namespace: grid-system
          secrets:
            token: provider-token
        - type: configmap
          name: provider-gateway
          namespace: grid-system
          files:
            praxis.yaml: configs/provider.yaml
        - type: manifest
          path: ../grid-edge/manifests/provider-gateway.yaml
        - type: capture
          key: swim-ip
          resource: service/grid-swim
          namespace: grid-system
          jsonpath: "{.status.loadBalancer.ingress[0].ip}"
          interval: 200ms
          timeout: 60s
        - type: configmap
          name: grid-operator-env
          namespace: grid-system
          data:
            GRID_SITE: "{{ cluster.name }}"
            GRID_SWIM_ADVERTISE: "{{ captures[cluster.name].swim-ip }}:7946"
            GRID_GATEWAY_SERVICE: grid-system/provider-gateway:8443
        - type: template-manifest
          path: ../grid-edge/manifests/operator.yaml
        - type: wait
          resource: deployment/provider-gateway
          namespace: grid-system
          condition: available
          timeout: 120s
    network:
      description: The GridNetwork of a site without edges
      steps:
        - type: template-manifest
          path: manifests/network.yaml
    edges:
      description: The GridNetwork that renders the overlays, and the edges' files
      steps:
        - type: template-manifest
          path: manifests/network-home.yaml
        - type: for-each
          property: edgeConfigs
          steps:
            - type: template-file
              source: configs/edge.yaml
              target: .forge/runtime/edge/{{ item.name }}.yaml
        - type: template-file
          source: configs/api-keys.json
          target: .forge/runtime/edge/api-keys.json
        - type: kubeconfig
          serviceAccount: overlay-sync
          namespace: grid-system
          target: .forge/runtime/overlay-sync/kubeconfig

  services:
    - repeat: overlay in lists.overlays
      name: overlay-sync-{{ overlay }}
      image: praxis-grid/praxis:dev
      network: environment
      after: [home/edges]
      args:
        - grid-overlay-sync
        - --configmap=grid-overlay-production-{{ overlay }}
        - --topology-configmap=grid-topology-{{ overlay }}
        - --output=/var/lib/grid/grid-config.json
        - --health-addr={{ services.overlay-sync-{{ overlay }}.address }}:9902
      env:
        KUBECONFIG: /etc/overlay-sync/kubeconfig
      volumes:
        - ./.forge/runtime/overlay-sync:/etc/overlay-sync:ro
        - ./.forge/runtime/edge/{{ overlay }}:/var/lib/grid
      healthCheck:
        type: http
        port: 9902
        path: /readyz
        retries: 120

    - repeat: edge in lists.edges
      name: "{{ edge.name }}"
      image: praxis-grid/praxis:dev
      network: environment
      autoStart: false
      dependsOn:
        - overlay-sync-{{ edge.overlay }}
      args: [praxis-edge, -c, "/etc/praxis/{{ edge.config }}.yaml"]
      env:
        AFFINITY_DIR: /etc/affinity
      volumes:
        - ./.forge/runtime/edge:/etc/praxis:ro
        - ./.forge/secrets/affinity-key:/etc/affinity:ro
      healthCheck:
        type: tcp
        port: 8443
        retries: 120
