apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridNetwork
metadata:
  name: production
spec:
  seeds:
    - "{{ captures.home.swim-ip }}:7946"
    - "{{ captures.east.swim-ip }}:7946"
    - "{{ captures.west.swim-ip }}:7946"
  tls:
    swimKeyRef:
      name: grid-swim-key
      namespace: grid-system
  providerGateway:
    name: provider-gateway
    namespace: grid-system
  gatewayRefs:
    - name: front
      namespace: grid-system
      localSiteName: front
      profile: external
      consumerConfig:
        enabled: true
        configMapName: grid-topology-front
    - name: home
      namespace: grid-system
      localSiteName: home
      profile: external
      consumerConfig:
        enabled: true
        configMapName: grid-topology-home
