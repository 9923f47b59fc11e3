apiVersion: grid.praxis-proxy.io/v1alpha1
kind: InferenceProvider
metadata: {name: sim-west}
spec:
  gridNetworkRef: production
  providerKind: vllm
  backendKind: local
  endpoint: "http://{{ captures.provider-west.sim-ip }}:8000"
  routingClusterRef: gateway-provider-west
  models: [{name: shared-model}]
  auth: {strategy: bearer_token, secretRef: {name: provider-credential, namespace: grid-system, key: token}}
  healthCheck: {path: /health, interval: 500ms, timeout: 2s, failureThreshold: 3, successThreshold: 2}
  metricsConfig: {queueCapacity: 64}
