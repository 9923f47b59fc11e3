# Two regions that serve one model, a control cluster, and two edge gateways that keep answering while
# providers come and go. Nothing here is specific to one runtime. See ../grid-edge/README.md.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: grid-edge

include:
  - clusters.yaml      # a cluster for each region, and the control cluster
  - stacks.yaml        # what is installed in them
  - edges.yaml         # the gateways that clients connect to
  - credentials.yaml   # certificates and generated secrets

spec:
  wait: true  # `up` fails unless everything becomes ready
  # The included files repeat over these lists. To add a region or an edge, add an entry.
  lists:
    regions:
      - name: provider-east
        region: us-east
        zone: us-east-1
        sims:  # simulated model servers
          - name: sim-a                # its Deployment and Service
            offer: sim-a               # its InferenceProvider
            provider: provider-east-a  # its name in routes and logs
          - name: sim-b
            offer: sim-b
            provider: provider-east-b
      - name: provider-west
        region: eu-west
        zone: eu-west-1
        sims:
          - name: sim
            offer: sim-west
            provider: provider-west
    edges:
      - name: us-east
        region: us-east
        zone: us-east-3
        port: ${env:US_PORT}
      - name: eu-west
        region: eu-west
        zone: eu-west-3
        port: ${env:EU_PORT}

  inputs:
    - name: US_PORT  # the edges' host ports; 0 picks a free one
      default: "8443"
      secret: false
    - name: EU_PORT
      default: "8444"
      secret: false
    - name: GRID_BASE
      default: python:3.14-slim
      secret: false
    - name: PRAXIS_COMPILE  # 1 compiles the gateway, which takes minutes after each edit
      default: "0"
      secret: false

  root: ../..
  runtime:
    provider: auto
    clusterPrefix: grid
  network:
    crossCluster: true
    dnsZone: grid.test
    loadBalancer:
      type: metallb
      poolSize: 16

  images:
    # One image holds every entry point. The embedded runtime runs the commands directly.
    - name: praxis-grid/praxis:dev
      build:
        context: ../..
        file: ../../grid/deploy/Containerfile
        args:
          BASE: ${env:GRID_BASE}
          PRAXIS_COMPILE: ${env:PRAXIS_COMPILE}
          LEAN: "1"
        # An edit below these paths is added to the image as a layer. The innermost source applies.
        liveUpdate:
          - source: edge/simulator
            target: /opt/praxis/project/edge/simulator
            restart: [deployment/sim*]
            ignoreRuns: true  # the build only installs and imports these files
          - source: edge
            target: /opt/praxis/project/edge
            ignoreRuns: true
          - source: grid
            target: /opt/praxis/project/grid
            ignoreRuns: true
      process: []
      load: [all]
