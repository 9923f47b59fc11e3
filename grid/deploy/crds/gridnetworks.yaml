apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gridnetworks.grid.praxis-proxy.io
spec:
  group: grid.praxis-proxy.io
  scope: Cluster
  names:
    kind: GridNetwork
    listKind: GridNetworkList
    plural: gridnetworks
    singular: gridnetwork
    shortNames:
    - gnet
    categories:
    - grid
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - name: Grid ID
      type: string
      jsonPath: .status.gridId
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Sites
      type: integer
      jsonPath: .status.connectedSites
    - name: Ready
      type: string
      jsonPath: .status.conditions[?(@.type=="Ready")].status
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    subresources:
      status: {}
    schema:
      openAPIV3Schema:
        description: A grid of sites, with the gateways that receive routing overlays and the ranking policy.
        type: object
        required:
        - spec
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of a GridNetwork.
            type: object
            properties:
              gridId:
                description: Authenticated in every gossip message; the network's name if empty.
                type: string
                default: ''
              region:
                description: Ignored; set it on each gateway's GridSite.
                type: string
                nullable: true
              zone:
                description: Ignored; set it on each gateway's GridSite.
                type: string
                nullable: true
              seeds:
                description: The SWIM addresses (`host:port`) of other sites.
                type: array
                default: []
                items:
                  type: string
              gatewayRefs:
                description: The gateways that get a routing overlay.
                type: array
                default: []
                items:
                  description: 'A gateway that receives a routing overlay: the providers, ranked for the site localSiteName.'
                  type: object
                  required:
                  - name
                  - namespace
                  properties:
                    name:
                      description: The gateway's name in its overlay and in that ConfigMap's name.
                      type: string
                    namespace:
                      description: The namespace of its overlay ConfigMap.
                      type: string
                    localSiteName:
                      description: The GridSite that gives its locality and sovereignty zone; the network's name
                        if unset. It gets no candidates while a site named here is missing.
                      type: string
                      nullable: true
                    externalEgress:
                      description: '`Deny` keeps providers outside the grid out of its overlay.'
                      type: string
                      enum:
                      - Allow
                      - Deny
                      nullable: true
                    profile:
                      description: '`external` sends no new sessions to providers of unknown load or health; `workload`
                        does.'
                      type: string
                      enum:
                      - external
                      - workload
                      default: external
                    statusEndpoint:
                      description: The https URL of the gateway's /status, which reports its revision and spend.
                      type: string
                      pattern: ^https://.+
                      maxLength: 2048
                      nullable: true
                    maxAge:
                      description: How long an overlay stays valid unless renewed; at least 10s.
                      type: string
                      pattern: ^[1-9][0-9]*(ms|s|m|h)$
                      default: 5m
                    consumerConfig:
                      description: Settings for a generated ConfigMap that lists the gateway's upstream clusters
                        at the Active sites. For a gateway with the `workload` profile, the ConfigMap also has a
                        complete praxis.yaml.
                      type: object
                      properties:
                        enabled:
                          description: Whether to render the ConfigMap.
                          type: boolean
                          default: false
                        configMapName:
                          description: The ConfigMap to write, in the gateway's namespace.
                          type: string
                          default: praxis-consumer-config
                        clusterEndpoints:
                          description: Clusters to add, or to reach at another address.
                          type: array
                          default: []
                          items:
                            description: The address of one of a gateway's upstream clusters.
                            type: object
                            required:
                            - cluster
                            - address
                            properties:
                              cluster:
                                description: The cluster's name in the overlay.
                                type: string
                              address:
                                description: The `host:port` to connect to.
                                type: string
                              transport:
                                description: Whether a gateway reaches an upstream cluster over mutual TLS or in
                                  plaintext. A cluster without this setting is left out of the generated configuration.
                                type: object
                                required:
                                - mode
                                properties:
                                  mode:
                                    description: '`mutual_tls` for a provider gateway, `plaintext` for a backend.'
                                    type: string
                                    enum:
                                    - mutual_tls
                                    - plaintext
                                  sni:
                                    description: The server name to verify; required with `mutual_tls`, and only
                                      then allowed.
                                    type: string
                                    nullable: true
                                nullable: true
                        credentialMountBase:
                          description: The directory of backend credentials in praxis.yaml.
                          type: string
                          default: /run/secrets/grid-credentials
                        listenerPort:
                          description: The port on which praxis.yaml accepts requests.
                          type: integer
                          minimum: 0
                          maximum: 65535
                          default: 8080
                        tlsCertMountPath:
                          description: The directory of the mutual TLS files in praxis.yaml.
                          type: string
                          default: /etc/praxis/tls
                        spread:
                          description: How praxis.yaml shares requests; `round_robin` if unset.
                          type: string
                          enum:
                          - round_robin
                          - least_request
                          nullable: true
                      nullable: true
              providerGateway:
                description: This site's provider gateway, which gets a route for each model of each local InferenceProvider.
                type: object
                required:
                - name
                - namespace
                properties:
                  name:
                    description: The gateway's name.
                    type: string
                    minLength: 1
                  namespace:
                    description: The namespace of its routes ConfigMap.
                    type: string
                    minLength: 1
                  configMapName:
                    description: The ConfigMap to write; `grid-routes-<network>` if unset.
                    type: string
                    minLength: 1
                    nullable: true
                nullable: true
              routingPolicy:
                description: Whether locality or score ranks candidates first; `geographyFirst` if unset.
                type: string
                enum:
                - geographyFirst
                - scoreFirst
                nullable: true
              scoringPolicy:
                description: How providers are scored for ranking.
                type: object
                properties:
                  strategy:
                    description: Score by all signals, by none, by the queue alone or by the KV cache alone.
                    type: string
                    enum:
                    - combined
                    - noMetrics
                    - queueDepth
                    - kvCachePressure
                    default: combined
                  weights:
                    description: The weight of each signal in a provider's score. Requires strategy `combined`.
                    type: object
                    properties:
                      locality:
                        description: The weight of nearness to the gateway.
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 3.0
                      queueDepth:
                        description: The weight of a short queue.
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 3.0
                      kvCache:
                        description: The weight of free KV cache.
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 2.0
                      prefixCache:
                        description: The weight of the prefix cache hit ratio.
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 2.0
                      latency:
                        description: The weight of a low P99 latency; 5 s scores zero.
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 2.0
                      cost:
                        description: The weight of a low input price.
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 1.0
                    nullable: true
                  deadBand:
                    description: Two candidates swap ranks only if their scores differ by more than this.
                    type: number
                    minimum: 0
                    maximum: 1000
                    default: 0.25
                x-kubernetes-validations:
                - rule: '!has(self.weights) || self.strategy == ''combined'''
                  message: weights requires strategy combined
                nullable: true
              admissionPolicy:
                description: Settings for when an overloaded provider stops taking new sessions, and when it takes
                  them again.
                type: object
                properties:
                  mode:
                    description: '`instantaneous` acts on each sample by enterThreshold alone; `stabilized` uses
                      all of pressure.'
                    type: string
                    enum:
                    - instantaneous
                    - stabilized
                    default: stabilized
                  missingMetrics:
                    description: Whether a provider whose metrics show no load signal keeps its sessions or gets
                      nothing.
                    type: string
                    enum:
                    - existingOnly
                    - excluded
                    default: existingOnly
                  lastResort:
                    description: Which closed providers serve a model that has no open one. `healthy` adds those
                      that pass their health check but have missing or late metrics, or are in the hold-down.
                    type: string
                    enum:
                    - overloaded
                    - healthy
                    default: overloaded
                  pressure:
                    description: Load thresholds and delays for closing a provider to new sessions and reopening
                      it.
                    type: object
                    properties:
                      enterThreshold:
                        description: The load, 0 to 1, from which a sample is overloaded.
                        type: number
                        minimum: 0
                        maximum: 1
                        default: 0.85
                      exitThreshold:
                        description: The load, 0 to 1, up to which a sample counts as recovered.
                        type: number
                        minimum: 0
                        maximum: 1
                        default: 0.7
                      failureThreshold:
                        description: Overloaded samples in a row that close a provider.
                        type: integer
                        minimum: 1
                        maximum: 100
                        default: 2
                      successThreshold:
                        description: Recovered samples in a row that reopen a provider.
                        type: integer
                        minimum: 1
                        maximum: 100
                        default: 3
                      minimumStateDuration:
                        description: The least time between changes caused by load.
                        type: string
                        pattern: ^[1-9][0-9]*(ms|s|m|h)$
                        default: 10s
                      recoveryHoldDown:
                        description: How long samples must stay good before reopening.
                        type: string
                        pattern: ^[1-9][0-9]*(ms|s|m|h)$
                        default: 30s
                    x-kubernetes-validations:
                    - rule: self.exitThreshold < self.enterThreshold
                      message: exitThreshold must be less than enterThreshold
                nullable: true
              budgetPolicy:
                description: The tenants' spending caps, and whether spend is tracked and the caps are enforced.
                type: object
                properties:
                  mode:
                    description: '`report` collects spend from the gateways'' statusEndpoint and shares it with
                      other sites. `enforce` also makes gateways refuse a tenant at its cap. Unset or `informational`
                      only lists the caps.'
                    type: string
                    enum:
                    - informational
                    - report
                    - enforce
                    nullable: true
                  tenants:
                    description: The tenants' spending caps.
                    type: array
                    default: []
                    items:
                      description: A tenant's spending cap in USD, over all sites.
                      type: object
                      required:
                      - tenantId
                      - capUsd
                      properties:
                        tenantId:
                          description: The tenant, as the gateways name it.
                          type: string
                        capUsd:
                          description: The cap in USD for each period, over all sites.
                          type: number
                          minimum: 0
                        period:
                          description: Spend starts from zero at 00:00 UTC each day, each Monday or on the first
                            of each month; never if unset.
                          type: string
                          enum:
                          - daily
                          - weekly
                          - monthly
                          nullable: true
                nullable: true
              metricsRefreshInterval:
                description: The time between scrapes of each provider's metrics; 15s if unset.
                type: string
                pattern: ^[1-9][0-9]*(ms|s|m|h)$
                nullable: true
              staleCandidateTtlSeconds:
                description: Seconds that a provider with a stale report keeps its sessions before removal; 300
                  if unset.
                type: integer
                minimum: 1
                maximum: 4294967295
                nullable: true
              failbackRamp:
                description: How long a provider that opens takes to reach its full share of new traffic.
                type: string
                pattern: ^[1-9][0-9]*(ms|s|m|h)$
                nullable: true
              startupGrace:
                description: The longest that a new leader keeps the stored candidates while it awaits peers and
                  scrapes.
                type: string
                pattern: ^[1-9][0-9]*(ms|s|m|h)$
                default: 10s
              swim:
                description: SWIM membership settings. An invalid duration falls back to its default.
                type: object
                properties:
                  probeInterval:
                    description: The time between probes of other members.
                    type: string
                    default: 5s
                  suspicionTimeout:
                    description: The least time before a suspect member counts as dead.
                    type: string
                    default: 10s
                  gossipNodes:
                    description: The fewest members that a gossip round goes to.
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                    default: 3
              tls:
                description: Secrets for site-to-site mTLS and for gossip encryption.
                type: object
                properties:
                  caSecretRef:
                    description: Informational only; the operator uses its mounted Secret site-tls.
                    type: object
                    required:
                    - namespace
                    - name
                    properties:
                      namespace:
                        description: The Secret's namespace.
                        type: string
                        minLength: 1
                      name:
                        description: The Secret's name.
                        type: string
                        minLength: 1
                      key:
                        description: The data key; the parent field gives the default.
                        type: string
                        minLength: 1
                        nullable: true
                    nullable: true
                  siteSecretRef:
                    description: Informational only; the operator uses its mounted Secret site-tls.
                    type: object
                    required:
                    - namespace
                    - name
                    properties:
                      namespace:
                        description: The Secret's namespace.
                        type: string
                        minLength: 1
                      name:
                        description: The Secret's name.
                        type: string
                        minLength: 1
                      key:
                        description: The data key; the parent field gives the default.
                        type: string
                        minLength: 1
                        nullable: true
                    nullable: true
                  swimKeyRef:
                    description: The 32 raw bytes that encrypt gossip; key `key` by default. Without it, there is
                      no gossip.
                    type: object
                    required:
                    - namespace
                    - name
                    properties:
                      namespace:
                        description: The Secret's namespace.
                        type: string
                        minLength: 1
                      name:
                        description: The Secret's name.
                        type: string
                        minLength: 1
                      key:
                        description: The data key; the parent field gives the default.
                        type: string
                        minLength: 1
                        nullable: true
                    nullable: true
              trust:
                description: The CA and DNS domain that identify sites, so that a site can renew its certificate
                  on its own. They apply to each site that has no pinned certificates.
                type: object
                required:
                - caBundle
                - domain
                properties:
                  caBundle:
                    description: The PEM certificates of the grid's CA; list two during rotation.
                    type: string
                    minLength: 1
                    maxLength: 65536
                  domain:
                    description: A site's certificate must have the DNS name `<site>.<domain>`.
                    type: string
                    pattern: ^[a-z0-9-]+(\.[a-z0-9-]+)*$
                    maxLength: 189
                  revokedSites:
                    description: Sites that are not trusted, whatever certificate or pins they have.
                    type: array
                    maxItems: 1024
                    default: []
                    items:
                      type: string
                      minLength: 1
                  grants:
                    description: Takes back what earlier certificates grant. Of several entries for a site, the
                      last counts.
                    type: array
                    maxItems: 1024
                    default: []
                    items:
                      description: The region, zone and labels that the administrator assigns to one discovered
                        site. They replace the region, zone and labels that the grid's CA wrote into the site's
                        certificate.
                      type: object
                      required:
                      - site
                      properties:
                        site:
                          description: The site's name.
                          type: string
                          pattern: ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$
                        region:
                          description: Its region; if empty, the site keeps the one that it has.
                          type: string
                          default: ''
                        zone:
                          description: Its zone; if empty, the site keeps the one that it has.
                          type: string
                          default: ''
                        labels:
                          description: All of its labels, each as `NAME=VALUE`.
                          type: array
                          default: []
                          items:
                            type: string
                            pattern: ^(([a-z0-9]([-a-z0-9]*[a-z0-9])?\.)*[a-z0-9]([-a-z0-9]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?=[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                            maxLength: 317
                nullable: true
          status:
            description: Observed state of a GridNetwork.
            type: object
            properties:
              gridId:
                description: The grid ID in effect.
                type: string
                default: ''
              phase:
                description: Pending without provider sites, Initializing until one is Active, Degraded while one
                  is Unreachable.
                type: string
                enum:
                - Pending
                - Initializing
                - Active
                - Degraded
                default: Pending
              connectedSites:
                description: The number of Active provider sites.
                type: integer
                minimum: 0
                maximum: 4294967295
                default: 0
              distributedProviderCount:
                description: The number of providers at other sites.
                type: integer
                minimum: 0
                maximum: 4294967295
                default: 0
              overlayStatus:
                description: The rollout of each gateway's overlay.
                type: array
                default: []
                items:
                  description: Rollout status of one gateway's overlay.
                  type: object
                  required:
                  - gatewayName
                  - namespace
                  - configMapName
                  - schemaVersion
                  - renderedRevision
                  - distributedRevision
                  - contentDigest
                  properties:
                    gatewayName:
                      description: The gateway's name in gatewayRefs.
                      type: string
                    namespace:
                      description: The namespace of the overlay ConfigMap.
                      type: string
                    configMapName:
                      description: The name of the overlay ConfigMap.
                      type: string
                    schemaVersion:
                      description: The version of the overlay format.
                      type: string
                    renderedRevision:
                      description: The latest revision that the operator rendered.
                      type: string
                    distributedRevision:
                      description: The latest revision seen in the ConfigMap.
                      type: string
                    acceptedRevision:
                      description: The revision that the gateway reports as accepted.
                      type: string
                      default: ''
                    servingRevision:
                      description: The revision that the gateway reports as serving.
                      type: string
                      default: ''
                    contentDigest:
                      description: The digest of the rendered overlay.
                      type: string
                    candidateCount:
                      description: The candidates in the overlay.
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                      default: 0
                    droppedCandidates:
                      description: The candidates left out because the overlay is full.
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                      default: 0
                    renderedAt:
                      description: When the overlay was generated, in RFC 3339.
                      type: string
                      default: ''
                    configMapResourceVersion:
                      description: The ConfigMap's resourceVersion.
                      type: string
                      default: ''
                    phase:
                      description: The last confirmed step of Desired, Rendered, Distributed, Accepted and Serving.
                        Pending, Error and Retained are kept for older clients.
                      type: string
                      enum:
                      - Pending
                      - Desired
                      - Rendered
                      - Distributed
                      - Accepted
                      - Serving
                      - Error
                      - Retained
                      default: Pending
                    reason:
                      description: The overlay's problem in CamelCase, or empty.
                      type: string
                      default: ''
                    message:
                      description: Details of the problem.
                      type: string
                      default: ''
                    observedGeneration:
                      description: The metadata.generation that it reflects.
                      type: integer
                      default: 0
                    report:
                      description: A gateway's readiness and latest request results, as read from its statusEndpoint.
                        The report is absent for a gateway that has no statusEndpoint.
                      type: object
                      required:
                      - answers
                      properties:
                        answers:
                          description: Whether the gateway's status can be read.
                          type: boolean
                        notReady:
                          description: Why the gateway fails its readiness check.
                          type: array
                          default: []
                          items:
                            type: string
                        missingRoutes:
                          description: How many of its required models are not open.
                          type: integer
                          minimum: 0
                          maximum: 4294967295
                          default: 0
                        closed:
                          description: The models and tools in the overlay for which it takes no new sessions.
                          type: array
                          default: []
                          items:
                            type: string
                        outcomes:
                          description: One entry per candidate that has had requests.
                          type: array
                          items:
                            description: The result of a gateway's latest requests to one candidate, which is one
                              model at one provider.
                            type: object
                            required:
                            - candidate
                            properties:
                              candidate:
                                description: The candidate's stable ID in the overlay.
                                type: string
                              answered:
                                description: Whether a request succeeded, and none has failed since.
                                type: boolean
                                default: false
                              failures:
                                description: How many requests have failed in a row, up to 10.
                                type: integer
                                minimum: 0
                                maximum: 4294967295
                                default: 0
                              cause:
                                description: Why the latest request failed, such as `status 401`.
                                type: string
                                default: ''
                          nullable: true
                      nullable: true
              consumerConfigStatus:
                description: The state of each gateway's generated configuration.
                type: array
                default: []
                items:
                  description: Status of one gateway's generated configuration.
                  type: object
                  required:
                  - gatewayName
                  - namespace
                  - phase
                  properties:
                    gatewayName:
                      description: The gateway's name.
                      type: string
                    namespace:
                      description: The namespace of the generated ConfigMap.
                      type: string
                    configMapName:
                      description: The name of the generated ConfigMap.
                      type: string
                      default: ''
                    phase:
                      description: Whether the configuration was rendered.
                      type: string
                      enum:
                      - Rendered
                      - Error
                      - Disabled
                    reason:
                      description: The cause of the phase, in CamelCase.
                      type: string
                      default: ''
                    message:
                      description: Details of any problem.
                      type: string
                      default: ''
                    observedGeneration:
                      description: The metadata.generation that it reflects.
                      type: integer
                      default: 0
              budgetStatus:
                description: Each tenant's cap and spend; spend is zero unless it is tracked.
                type: array
                default: []
                items:
                  description: One tenant's spending cap, and a lower bound of its spend at all sites. The spend
                    is zero unless budgetPolicy.mode is `report` or `enforce`.
                  type: object
                  required:
                  - tenantId
                  - capUsd
                  - spendUsd
                  - spendRatio
                  properties:
                    tenantId:
                      description: The tenant, as the gateways name it.
                      type: string
                    capUsd:
                      description: The tenant's cap in USD.
                      type: number
                    spendUsd:
                      description: A lower bound of its spend at all sites in this period, in USD.
                      type: number
                    spendRatio:
                      description: Spend divided by the cap; 1 means that the cap is reached.
                      type: number
                    resetsAt:
                      description: When its period ends, in RFC 3339.
                      type: string
                      nullable: true
              spendLedger:
                description: The tenants' spend totals, which the operator stores so that the next leader can continue
                  counting.
                type: object
                properties:
                  sites:
                    description: The spend through each site's gateways.
                    type: array
                    default: []
                    items:
                      description: What tenants have spent through one site's gateways, in millionths of a dollar.
                      type: object
                      required:
                      - site
                      - microUsd
                      properties:
                        site:
                          description: The site's name.
                          type: string
                        microUsd:
                          description: Spend by tenant, in millionths of a dollar.
                          type: object
                          additionalProperties:
                            type: integer
                            minimum: 0
                        periods:
                          description: The part of that spend in recent periods, by period and tenant.
                          type: object
                          additionalProperties:
                            type: object
                            additionalProperties:
                              type: integer
                              minimum: 0
                          nullable: true
                        periodStarts:
                          description: Ignored, and removed at the next update.
                          type: object
                          additionalProperties:
                            type: object
                            additionalProperties:
                              type: integer
                              minimum: 0
                          nullable: true
                  sources:
                    description: The reports that this site's totals include.
                    type: array
                    default: []
                    items:
                      description: The spend by tenant that one gateway process last reported to the operator.
                      type: object
                      required:
                      - source
                      - startedAt
                      - microUsd
                      properties:
                        source:
                          description: The ID of the gateway process.
                          type: string
                        startedAt:
                          description: When the process first spent, or else started, in Unix seconds.
                          type: integer
                          minimum: 0
                        microUsd:
                          description: Spend by tenant, in millionths of a dollar.
                          type: object
                          additionalProperties:
                            type: integer
                            minimum: 0
                        readOn:
                          description: The start of the UTC day on which it was read, in Unix seconds.
                          type: integer
                          minimum: 0
                          nullable: true
                        tenantsHash:
                          description: Identifies the tenants that had periods then.
                          type: string
                          nullable: true
                  forgottenBefore:
                    description: Sources that started before this Unix time may have been dropped from the list.
                    type: integer
                    minimum: 0
                    default: 0
                  recovery:
                    description: Stored records with which sites restore their spend totals after a ledger is lost
                      or rolled back. They hold the times of this site's recent spend, and copies of other sites'
                      totals to send back to them.
                    type: object
                    properties:
                      recent:
                        description: This site's latest spend, by time.
                        type: array
                        default: []
                        items:
                          description: An amount that tenants recently spent through this site, and the earliest
                            time it can date from.
                          type: object
                          required:
                          - since
                          - microUsd
                          properties:
                            since:
                              description: None of it was spent before this Unix time.
                              type: integer
                              minimum: 0
                            microUsd:
                              description: Millionths of a dollar by period and tenant. The empty period is all
                                time.
                              type: object
                              additionalProperties:
                                type: object
                                additionalProperties:
                                  type: integer
                                  minimum: 0
                      readSince:
                        description: By gateway process, when the last leader that read it started, in Unix seconds.
                        type: object
                        additionalProperties:
                          type: integer
                          minimum: 0
                      tenantsHash:
                        description: Identifies the tenants that those reads counted.
                        type: string
                        default: ''
                      receipts:
                        description: The totals that other sites get back after a change of leader.
                        type: array
                        default: []
                        items:
                          description: A copy of the last spend totals that another site gossiped under one of its
                            operator leaders. The copy is sent back to that site after its leader changes, in case
                            it has lost its ledger.
                          type: object
                          required:
                          - site
                          - leaderSince
                          - countedAtMs
                          - cents
                          properties:
                            site:
                              description: The site's name.
                              type: string
                            leaderSince:
                              description: When that leader started, in Unix seconds.
                              type: integer
                              minimum: 0
                            countedAtMs:
                              description: When its totals last changed, in Unix milliseconds.
                              type: integer
                              minimum: 0
                            cents:
                              description: Cents by period and tenant. The empty period is all time.
                              type: object
                              additionalProperties:
                                type: object
                                additionalProperties:
                                  type: integer
                                  minimum: 0
                      asks:
                        description: Whether the ledger is new, and awaits an answer from a peer.
                        type: boolean
                        default: false
                    nullable: true
                nullable: true
              conditions:
                description: Ready, and the checks of gateways, candidates, the spec and the mesh.
                type: array
                default: []
                items:
                  description: A standard Kubernetes status condition (meta/v1 Condition).
                  type: object
                  required:
                  - type
                  - status
                  - reason
                  - lastTransitionTime
                  properties:
                    type:
                      description: The aspect that the condition reports, such as Ready.
                      type: string
                      minLength: 1
                      maxLength: 316
                    status:
                      description: Whether the condition holds.
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      description: The cause of the status, in CamelCase.
                      type: string
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      minLength: 1
                      maxLength: 1024
                    message:
                      description: Details for a person to read.
                      type: string
                      maxLength: 32768
                      default: ''
                    observedGeneration:
                      description: The metadata.generation that it reflects.
                      type: integer
                      minimum: 0
                      nullable: true
                    lastTransitionTime:
                      description: When the status last changed, in RFC 3339.
                      type: string
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
              observedGeneration:
                description: The metadata.generation that it reflects.
                type: integer
                default: 0
            nullable: true
