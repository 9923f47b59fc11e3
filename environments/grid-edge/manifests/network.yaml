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
  providerGateway: {name: provider-gateway, namespace: grid-system}
  tls:
    swimKeyRef: {name: grid-swim-key, namespace: grid-system}
