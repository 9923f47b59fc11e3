apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridNetwork
metadata: {name: production}
spec:
  seeds:
  - "{{ captures.provider-east.swim-ip }}:7946"
  - "{{ captures.provider-west.swim-ip }}:7946"
  - "{{ captures.edge-control.swim-ip }}:7946"
  metricsRefreshInterval: 1s
  staleCandidateTtlSeconds: 30
  admissionPolicy:
    pressure: {minimumStateDuration: 1s, recoveryHoldDown: 3s}
  swim: {probeInterval: 1s, suspicionTimeout: 5s}
  tls:
    swimKeyRef: {name: grid-swim-key, namespace: grid-system}
  gatewayRefs:
  - name: edge-us-east
    namespace: grid-system
    localSiteName: edge-us-east
    consumerConfig: {enabled: true, configMapName: grid-topology-edge-us-east}
    profile: external
    statusEndpoint: "https://{{ services.grid-edge-us-east.address }}:9902/status"
    maxAge: 30s
  - name: edge-eu-west
    namespace: grid-system
    localSiteName: edge-eu-west
    consumerConfig: {enabled: true, configMapName: grid-topology-edge-eu-west}
    profile: external
    statusEndpoint: "https://{{ services.grid-edge-eu-west.address }}:9902/status"
    maxAge: 30s
  # For examples/workload-gateway.yaml, which `up` does not start.
  - name: workload
    namespace: grid-system
    localSiteName: edge-control
    consumerConfig: {enabled: true}
    profile: workload
