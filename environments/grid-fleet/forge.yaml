# grid-edge behind one name: HAProxy in front of both edges, a Redis store that they share, and Prometheus.
# This file holds only what differs from grid-edge. See ../grid-fleet/README.md.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: grid-fleet

include:
  - ../grid-edge/forge.yaml

spec:
  root: ../..
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    clusterPrefix: fleet

  inputs:
    - name: PORT  # the traffic manager's host port; 0 picks a free one
      default: "9443"
      secret: false
    - name: US_PORT  # each edge on its own
      default: "9444"
    - name: EU_PORT
      default: "9445"
    - name: PROMETHEUS_PORT
      default: "9490"
      secret: false

  images:
    - name: haproxy:2.8
      process: [haproxy]
    - name: redis:7.2
      process: [redis-server]
    - name: prom/prometheus:v2.53.4
      process: [prometheus]

  secrets:
    - name: metered-api-key
      bytes: 24
    - name: store-password
      bytes: 24
    - name: keys-secret
      bytes: 32

  stacks:
    # These steps replace those of grid-edge, so the edges get the configs of this directory.
    edge-config:
      description: Configuration for the edges, overlay-sync and Prometheus
      steps:
        - type: template-file
          source: configs/praxis-edge.yaml
          target: .forge/runtime/edge-config/praxis.yaml
        - type: template-file
          source: configs/api-keys.json
          target: .forge/runtime/edge-config/api-keys.json
        - type: template-file
          source: configs/prometheus.yaml
          target: .forge/runtime/prometheus/config/prometheus.yaml
        - type: kubeconfig
          serviceAccount: overlay-sync
          namespace: grid-system
          context: edge-control
          address: network
          target: .forge/runtime/overlay-sync/kubeconfig

  services:
    # Each edge gets the store's password. It does not depend on the store, and serves without it.
    - repeat: edge in lists.edges
      name: grid-edge-{{ edge.name }}
      env:
        STORE_DIR: /etc/praxis/store
        # For the scenario one_service, which turns on shared keys and a budget.
        PRAXIS_CONFIG: /etc/praxis/config/praxis.yaml
        KEYS_SECRET_DIR: /etc/praxis/keys-secret
        DATA_DIR: /var/lib/praxis
      volumes:
        - "{{ inherited }}"
        - .forge/secrets/store-password:/etc/praxis/store:ro
        - .forge/secrets/keys-secret:/etc/praxis/keys-secret:ro
        - .forge/runtime/edge-{{ edge.name }}/data:/var/lib/praxis

    - name: grid-store
      image: redis:7.2
      network: environment
      restart: unless-stopped
      # Redis gets only the password's hash. It keeps nothing on disk.
      args: [--bind, "{{ services.grid-store.address }}", --save, "", --maxmemory, 64mb,
             --user, default, "on", "#{{ secrets.store-password.sha256 }}", "~*", "+@all"]
      healthCheck:
        type: tcp
        port: 6379
        interval: 200ms
        retries: 300

    - name: grid-traffic-manager
      image: haproxy:2.8
      network: environment
      restart: unless-stopped
      dependsOn:
        - repeat: edge in lists.edges
          name: grid-edge-{{ edge.name }}
      args: [-db, -f, /etc/traffic-manager/haproxy.cfg]
      env:  # one for each `server` line of haproxy.cfg
        EDGE_US_EAST: "{{ services.grid-edge-us-east.address }}"
        EDGE_EU_WEST: "{{ services.grid-edge-eu-west.address }}"
      ports:
        - 127.0.0.1:${env:PORT}:8443
      volumes:
        - source: configs/haproxy
          target: /etc/traffic-manager
          readOnly: true
          restartOnChange: true
      healthCheck:
        type: http
        port: 8404
        path: /readyz
        interval: 500ms
        timeout: 2s
        retries: 180

    - name: grid-prometheus
      image: prom/prometheus:v2.53.4
      network: environment
      restart: unless-stopped
      args:
        - --config.file=/etc/monitoring/config/prometheus.yaml
        - --storage.tsdb.path=/var/lib/monitoring
        - --storage.tsdb.retention.time=1d
        - --web.listen-address={{ services.grid-prometheus.address }}:9090
      ports:
        - 127.0.0.1:${env:PROMETHEUS_PORT}:9090
      volumes:
        - source: .forge/runtime/prometheus/config
          target: /etc/monitoring/config
          readOnly: true
          restartOnChange: true
        - source: ../../edge/deploy/rules
          target: /etc/monitoring/edge-rules
          readOnly: true
          restartOnChange: true
        - source: monitoring/rules
          target: /etc/monitoring/rules
          readOnly: true
          restartOnChange: true
        - source: .forge/runtime/prometheus/data
          target: /var/lib/monitoring
      healthCheck:
        type: http
        port: 9090
        path: /-/ready
        interval: 500ms
        timeout: 2s
        retries: 180
