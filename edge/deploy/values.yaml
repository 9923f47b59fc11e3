name: ""                    # the gateway's name in the GridNetwork; default: the release name
#   edge      for customers: TLS and API keys, on port 8443
#   consumer  for this cluster's pods: plain HTTP without keys, on port 8080
#   provider  in front of this cluster's models: mutual TLS, on port 8443
profile: edge
network: production
additionalNetworks: []      # provider: other GridNetworks that name this release in providerGateway
site: ""                    # edge, consumer: required; the gateway's localSiteName
region: ""                  # edge, consumer: its region, for the access log
tlsSecret: site-tls         # tls.crt, tls.key and ca.crt, from the grid's CA
caConfigMap: ""             # a ConfigMap whose ca.crt replaces the one in tlsSecret
publicTlsSecret: public-tls # edge: tls.crt and tls.key for clients
keysSecret: edge-keys       # edge: api-keys.json and affinity-key
clients: [{podSelector: {}}] # consumer: the NetworkPolicy peers that may use it
trustGridSites: false       # provider: admit every site that the GridNetwork's `trust` accepts
trustedPeers: []            # provider: DNS names of other gateways to admit; set one of the two
credentialSecrets: []       # Secrets that InferenceProviders name in auth.secretRef

# `usage` and `upstream_rewrite` run after routing instead. Without `persistence`, the `file` of `usage` must be in /tmp, and ends with the pod.
filters: []                 # run before routing, such as rate_limit or model_authorization
routing:                    # edge, consumer: options of the grid_route filter
  spread: least_request
config: {}                  # merged over the generated gateway configuration
# Runs a StatefulSet, whose pods each keep their usage file and the shared keys in /var/lib/praxis.
# A provider serves an API with a cap in `spending` only with this, and with one pod or `config.store`.
persistence: {enabled: false, size: 1Gi, storageClass: ""}

drainSeconds: 5             # a stopping pod fails readiness but still accepts requests for this long
shutdownSeconds: 120        # then open streams have this long to finish

service:
  type: ""                  # default: ClusterIP for a consumer, otherwise LoadBalancer
  annotations: {}
  readiness: false          # also serve /readyz on port 9903, for a balancer in front of several sites
  loadBalancerClass: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  ipFamilyPolicy: ""        # with a dual-stack policy or any ipFamilies, pods listen on both families
  ipFamilies: []
# Serves https://RELEASE-status.NAMESPACE:9902/status to the operator, for the gateway's statusEndpoint.
# Budgets and `grid-admin status` need it.
status: {enabled: true}
# Opens the admin port, which can also drain the pod, to Prometheus' namespace.
serviceMonitor: {enabled: false, labels: {}, namespace: monitoring}
prometheusRule: {enabled: false, labels: {}, alertLabels: {}}  # the alerts in rules/; needs serviceMonitor; not for a provider

image: praxis-grid/praxis:dev
imagePullSecrets: []
replicas: 2                 # with autoscaling, the minimum
# Targets are averages per pod, and 0 turns one off. A metrics adapter must serve them: see docs/guides/gateway/operations.md.
autoscaling: {enabled: false, maxReplicas: 10, openStreams: 500, queueLength: 128, firstTokenMs: 0}
nodeSelector: {}
tolerations: []
affinity: {}
# Unset, pods prefer different nodes and zones; [] turns that off. An entry needs only its topologyKey.
# topologySpreadConstraints: []
priorityClassName: ""
annotations: {}             # of the Deployment or StatefulSet
podAnnotations: {}
podLabels: {}
omitUser: false             # true on OpenShift, which assigns runAsUser, runAsGroup and fsGroup itself
podSecurityContext: {}      # each field replaces the chart's, which meet the restricted Pod Security level
securityContext: {}         # the same for the container
env: {}
resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
