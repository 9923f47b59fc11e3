# Each edge is two services outside the clusters: a gateway, and an overlay-sync that copies the gateway's
# routes from the control cluster into a directory that they share.
spec:
  services:
    - repeat: edge in lists.edges
      name: grid-overlay-sync-{{ edge.name }}
      image: praxis-grid/praxis:dev
      network: environment
      restart: unless-stopped
      after: [edge-control/grid-control]
      args:
        - grid-overlay-sync
        - --context=edge-control
        - --output=/var/lib/grid/grid-config.json
        - --configmap=grid-overlay-production-edge-{{ edge.name }}
        - --topology-configmap=grid-topology-edge-{{ edge.name }}
        - --expect-network=production
        - --expect-gateway=edge-{{ edge.name }}
        - --expect-site=edge-{{ edge.name }}
        - --health-addr={{ services.grid-overlay-sync-{{ edge.name }}.address }}:9902
      env:
        KUBECONFIG: /etc/overlay-sync/kubeconfig
      volumes:
        - .forge/runtime/overlay-sync:/etc/overlay-sync:ro
        - .forge/runtime/edge-{{ edge.name }}/overlay:/var/lib/grid
      healthCheck:
        type: http
        port: 9902
        path: /readyz
        interval: 500ms
        timeout: 2s
        retries: 180

    - repeat: edge in lists.edges
      name: grid-edge-{{ edge.name }}
      image: praxis-grid/praxis:dev
      network: environment
      restart: unless-stopped
      dependsOn:
        - grid-overlay-sync-{{ edge.name }}
      args: [praxis-edge, -c, /etc/praxis/config/praxis.yaml]
      env:
        GRID_GATEWAY: edge-{{ edge.name }}
        GRID_SITE: edge-{{ edge.name }}
        GRID_REGION: "{{ edge.region }}"
        GRID_DIR: /etc/grid
        CERTS_DIR: /etc/praxis/certs
        PUBLIC_DIR: /etc/praxis/public
        AFFINITY_DIR: /etc/praxis/affinity
      ports:
        - 127.0.0.1:{{ edge.port }}:8443
      volumes:
        - .forge/runtime/edge-config:/etc/praxis/config:ro
        - .forge/runtime/certs/public:/etc/praxis/public:ro
        - .forge/secrets/affinity-key:/etc/praxis/affinity:ro
        - .forge/runtime/edge-{{ edge.name }}/overlay:/etc/grid:ro
        - .forge/runtime/certs/edge-{{ edge.name }}:/etc/praxis/certs:ro
      healthCheck:
        type: http
        port: 9901
        path: /readyz
        interval: 500ms
        timeout: 2s
        retries: 180
