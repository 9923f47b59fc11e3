apiVersion: grid.praxis-proxy.io/v1alpha1
kind: InferenceProvider
metadata: {name: sim-a}
spec:
  gridNetworkRef: production
  providerKind: vllm
  backendKind: local
  endpoint: "http://{{ captures.provider-east.sim-a-ip }}:8000"
  routingClusterRef: gateway-provider-east-a
  models: [{name: shared-model}]
  auth: {strategy: bearer_token, secretRef: {name: provider-credential, namespace: grid-system, key: token}}
  healthCheck: {path: /health, interval: 500ms, timeout: 2s, failureThreshold: 3, successThreshold: 2}
  metricsConfig: {queueCapacity: 64}
---
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: InferenceProvider
metadata: {name: sim-b}
spec:
  gridNetworkRef: production
  providerKind: vllm
  backendKind: local
  endpoint: "http://{{ captures.provider-east.sim-b-ip }}:8000"
  routingClusterRef: gateway-provider-east-b
  models: [{name: shared-model}]
  auth: {strategy: bearer_token, secretRef: {name: provider-credential, namespace: grid-system, key: token}}
  healthCheck: {path: /health, interval: 500ms, timeout: 2s, failureThreshold: 3, successThreshold: 2}
  metricsConfig: {queueCapacity: 64}
