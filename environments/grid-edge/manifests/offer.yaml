# One InferenceProvider for each item of a cluster's `sims`.
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: InferenceProvider
metadata: {name: "{{ item.offer }}"}
spec:
  gridNetworkRef: production
  providerKind: vllm
  backendKind: local
  endpoint: "http://{{ captures[cluster.name][item.name] }}:8000"
  routingClusterRef: "gateway-{{ item.provider }}"
  models: [{name: shared-model}]
  auth: {strategy: bearer_token, secretRef: {name: provider-credential, namespace: grid-system, key: token}}
  healthCheck: {path: /health, interval: 500ms, timeout: 2s, failureThreshold: 3, successThreshold: 2}
  metricsConfig: {queueCapacity: 64}
