# `grid-admin` writes the required values: see docs/guides/grid/install-grid.md.
global:
  praxisImage: ""        # replaces the `image` of the operator and of each gateway
  omitUser: false        # true on OpenShift: sets `omitUser` for all of them
trust: {}                # required: the GridNetwork's spec.trust
gridNetwork: {}          # more of the GridNetwork's spec, such as seeds; gatewayRefs are merged with the chart's by name
gridSite: {}             # more of this site's GridSite spec, such as region
siteLabels: {}           # the labels of this site's GridSite, for access policies; other sites believe only those granted
inferenceProviders: {}   # InferenceProvider specs by name; to rename a model: `models: [{name: chat, model: gpt-4.1-mini}]`

# Issues site-tls from the Secret site-ca, with a new key each time.
certManager:
  enabled: false
  duration: 2160h

gateways:
  provider: true         # in front of this site's models
  edge: true             # for customers: TLS and API keys
  consumer: false        # for this cluster's pods: plain HTTP without keys

# The values of grid/deploy.
operator:
  site: ""               # required
  advertiseService: true
  gatewayService: grid-system/provider:8443
  caConfigMap: grid-ca

# The values of edge/deploy, for each gateway.
provider:
  name: provider
  profile: provider
  network: production    # also the name of the GridNetwork
  trustGridSites: true
  status: {enabled: false}
  caConfigMap: grid-ca
edge:
  name: edge
  profile: edge
  network: production
  caConfigMap: grid-ca
consumer:
  name: consumer
  profile: consumer
  network: production
  caConfigMap: grid-ca
