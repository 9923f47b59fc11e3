# The release name is the gateway's name in the GridNetwork.
#   edge      for customers: TLS and API keys, on port 8443
#   consumer  for this cluster's pods: plain HTTP without keys, on port 8080
#   provider  in front of this cluster's models: mutual TLS, on port 8443
profile: edge
network: production
site: ""                    # edge, consumer: required; the gateway's localSiteName
tlsSecret: site-tls         # tls.crt, tls.key and ca.crt, from the grid's CA
publicTlsSecret: public-tls # edge: tls.crt and tls.key for clients
keysSecret: edge-keys       # edge: api-keys.json and affinity-key
clients: [{podSelector: {}}] # consumer: the NetworkPolicy peers that may use it
trustedPeers: []            # provider: required; DNS names in the calling gateways' certificates
credentialSecrets: []       # Secrets that InferenceProviders name in auth.secretRef

filters: []                 # run before routing, such as rate_limit or model_authorization
routing:                    # edge, consumer: options of the grid_route filter
  spread: least_request
config: {}                  # merged over the generated gateway configuration

drainSeconds: 5             # a stopping pod fails readiness but still accepts requests for this long
shutdownSeconds: 120        # then open streams have this long to finish

service: {type: "", annotations: {}}  # default: ClusterIP for a consumer, otherwise LoadBalancer
# Opens the admin port, which can also drain the pod, to Prometheus' namespace.
serviceMonitor: {enabled: false, labels: {}, namespace: monitoring}

image: praxis-grid/praxis:dev
imagePullSecrets: []
replicas: 2                 # with autoscaling, the minimum
# Targets are averages per pod, and 0 turns one off. A metrics adapter must serve them: see docs/guides/monitoring.md.
autoscaling: {enabled: false, maxReplicas: 10, openStreams: 500, queueLength: 128, firstTokenMs: 0}
nodeSelector: {}
tolerations: []
env: {}
resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
