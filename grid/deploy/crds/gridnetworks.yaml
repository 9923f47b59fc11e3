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
            description: 'Desired state of a GridNetwork. gridId: authenticated in every gossip message; defaults
              to the network''s name. region, zone: informational only; locality comes from each gateway''s GridSite.
              seeds: the SWIM addresses (`host:port`) of other sites. failbackRamp: how long a provider that opens
              takes to reach its full share of new traffic.'
            type: object
            properties:
              gridId:
                type: string
                default: ''
              region:
                type: string
                nullable: true
              zone:
                type: string
                nullable: true
              seeds:
                type: array
                default: []
                items:
                  type: string
              gatewayRefs:
                type: array
                default: []
                items:
                  description: 'A gateway that receives a routing overlay. namespace: the namespace of its overlay
                    ConfigMap. localSiteName: the GridSite that gives its locality and sovereignty zone. It gets
                    no candidates while that site is missing. externalEgress: `Deny` keeps providers outside the
                    grid out of its overlay. profile: `external` sends no new sessions to providers of unknown load
                    or health; `workload` does. statusEndpoint: the https URL of the gateway''s /status. maxAge:
                    how long an overlay stays valid unless the operator renews it.'
                  type: object
                  required:
                  - name
                  - namespace
                  properties:
                    name:
                      type: string
                    namespace:
                      type: string
                    localSiteName:
                      type: string
                      nullable: true
                    externalEgress:
                      type: string
                      enum:
                      - Allow
                      - Deny
                      nullable: true
                    profile:
                      type: string
                      enum:
                      - external
                      - workload
                      default: external
                    statusEndpoint:
                      type: string
                      pattern: ^https://.+
                      maxLength: 2048
                      nullable: true
                    maxAge:
                      type: string
                      pattern: ^[1-9][0-9]*(ms|s|m|h)$
                      default: 5m
                    consumerConfig:
                      description: 'Render the gateway''s upstream clusters from the Active sites into the ConfigMap
                        configMapName. clusterEndpoints: clusters to add, or to reach at another address. credentialMountBase,
                        listenerPort, tlsCertMountPath: for the praxis.yaml that a gateway with the `workload` profile
                        also gets. spread: how that praxis.yaml shares requests. `least_request` needs a gateway
                        newer than 0.2.0.'
                      type: object
                      properties:
                        enabled:
                          type: boolean
                          default: false
                        configMapName:
                          type: string
                          default: praxis-consumer-config
                        clusterEndpoints:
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
                                type: string
                              address:
                                type: string
                              transport:
                                description: Transport security from a gateway to an upstream cluster.
                                type: object
                                required:
                                - mode
                                properties:
                                  mode:
                                    type: string
                                    enum:
                                    - mutual_tls
                                    - plaintext
                                  sni:
                                    type: string
                                    nullable: true
                                nullable: true
                        credentialMountBase:
                          type: string
                          default: /run/secrets/grid-credentials
                        listenerPort:
                          type: integer
                          minimum: 0
                          maximum: 65535
                          default: 8080
                        tlsCertMountPath:
                          type: string
                          default: /etc/praxis/tls
                        spread:
                          type: string
                          enum:
                          - round_robin
                          - least_request
                          nullable: true
                      nullable: true
              providerGateway:
                description: 'This site''s provider gateway, which gets a route for each model of each local InferenceProvider.
                  configMapName: defaults to `grid-routes-<network>`.'
                type: object
                required:
                - name
                - namespace
                properties:
                  name:
                    type: string
                    minLength: 1
                  namespace:
                    type: string
                    minLength: 1
                  configMapName:
                    type: string
                    minLength: 1
                    nullable: true
                nullable: true
              routingPolicy:
                type: string
                enum:
                - geographyFirst
                - scoreFirst
                nullable: true
              scoringPolicy:
                description: Provider scoring. Two candidates swap ranks only if their scores differ by more than
                  deadBand.
                type: object
                properties:
                  strategy:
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
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 3.0
                      queueDepth:
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 3.0
                      kvCache:
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 2.0
                      prefixCache:
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 2.0
                      latency:
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 2.0
                      cost:
                        type: number
                        minimum: 0
                        maximum: 1000
                        default: 1.0
                    nullable: true
                  deadBand:
                    type: number
                    minimum: 0
                    maximum: 1000
                    default: 0.25
                x-kubernetes-validations:
                - rule: '!has(self.weights) || self.strategy == ''combined'''
                  message: weights requires strategy combined
                nullable: true
              admissionPolicy:
                description: Load-based admission. missingMetrics applies to providers whose metrics show no load
                  signal.
                type: object
                properties:
                  mode:
                    type: string
                    enum:
                    - instantaneous
                    - stabilized
                    default: stabilized
                  missingMetrics:
                    type: string
                    enum:
                    - existingOnly
                    - excluded
                    default: existingOnly
                  pressure:
                    description: Load thresholds and delays for closing a provider to new sessions and reopening
                      it.
                    type: object
                    properties:
                      enterThreshold:
                        type: number
                        minimum: 0
                        maximum: 1
                        default: 0.85
                      exitThreshold:
                        type: number
                        minimum: 0
                        maximum: 1
                        default: 0.7
                      failureThreshold:
                        type: integer
                        minimum: 1
                        maximum: 100
                        default: 2
                      successThreshold:
                        type: integer
                        minimum: 1
                        maximum: 100
                        default: 3
                      minimumStateDuration:
                        type: string
                        pattern: ^[1-9][0-9]*(ms|s|m|h)$
                        default: 10s
                      recoveryHoldDown:
                        type: string
                        pattern: ^[1-9][0-9]*(ms|s|m|h)$
                        default: 30s
                    x-kubernetes-validations:
                    - rule: self.exitThreshold < self.enterThreshold
                      message: exitThreshold must be less than enterThreshold
                nullable: true
              budgetPolicy:
                description: 'Tenant budgets. mode: `report` collects spend from the gateways'' statusEndpoint and
                  shares it with other sites. `enforce` also makes gateways refuse a tenant at its cap. Unset or
                  `informational` only lists the caps.'
                type: object
                properties:
                  mode:
                    type: string
                    enum:
                    - informational
                    - report
                    - enforce
                    nullable: true
                  tenants:
                    type: array
                    default: []
                    items:
                      description: A tenant's spending cap in USD, over all sites and all time.
                      type: object
                      required:
                      - tenantId
                      - capUsd
                      properties:
                        tenantId:
                          type: string
                        capUsd:
                          type: number
                          minimum: 0
                nullable: true
              metricsRefreshInterval:
                type: string
                pattern: ^[1-9][0-9]*(ms|s|m|h)$
                nullable: true
              staleCandidateTtlSeconds:
                type: integer
                minimum: 1
                maximum: 4294967295
                nullable: true
              failbackRamp:
                type: string
                pattern: ^[1-9][0-9]*(ms|s|m|h)$
                nullable: true
              startupGrace:
                type: string
                pattern: ^[1-9][0-9]*(ms|s|m|h)$
                default: 10s
              swim:
                description: SWIM membership settings. An invalid duration falls back to its default.
                type: object
                properties:
                  probeInterval:
                    type: string
                    default: 5s
                  suspicionTimeout:
                    type: string
                    default: 10s
                  gossipNodes:
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                    default: 3
              tls:
                description: 'Secrets for site-to-site mTLS and for gossip encryption. swimKeyRef must contain 32
                  raw bytes. caSecretRef, siteSecretRef: informational only; the operator uses its mounted Secret
                  site-tls.'
                type: object
                properties:
                  caSecretRef:
                    description: A reference to one key of a Secret. The default key depends on the referring field.
                    type: object
                    required:
                    - namespace
                    - name
                    properties:
                      namespace:
                        type: string
                        minLength: 1
                      name:
                        type: string
                        minLength: 1
                      key:
                        type: string
                        minLength: 1
                        nullable: true
                    nullable: true
                  siteSecretRef:
                    description: A reference to one key of a Secret. The default key depends on the referring field.
                    type: object
                    required:
                    - namespace
                    - name
                    properties:
                      namespace:
                        type: string
                        minLength: 1
                      name:
                        type: string
                        minLength: 1
                      key:
                        type: string
                        minLength: 1
                        nullable: true
                    nullable: true
                  swimKeyRef:
                    description: A reference to one key of a Secret. The default key depends on the referring field.
                    type: object
                    required:
                    - namespace
                    - name
                    properties:
                      namespace:
                        type: string
                        minLength: 1
                      name:
                        type: string
                        minLength: 1
                      key:
                        type: string
                        minLength: 1
                        nullable: true
                    nullable: true
          status:
            description: 'Observed state of a GridNetwork. connectedSites: the number of Active provider sites.
              distributedProviderCount: the number of providers at other sites.'
            type: object
            properties:
              gridId:
                type: string
                default: ''
              phase:
                type: string
                enum:
                - Pending
                - Initializing
                - Active
                - Degraded
                default: Pending
              connectedSites:
                type: integer
                minimum: 0
                maximum: 4294967295
                default: 0
              distributedProviderCount:
                type: integer
                minimum: 0
                maximum: 4294967295
                default: 0
              overlayStatus:
                type: array
                default: []
                items:
                  description: 'Rollout status of one gateway''s overlay. phase: the last confirmed step of Desired,
                    Rendered, Distributed, Accepted and Serving. Pending, Error and Retained are kept for older
                    clients.'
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
                      type: string
                    namespace:
                      type: string
                    configMapName:
                      type: string
                    schemaVersion:
                      type: string
                    renderedRevision:
                      type: string
                    distributedRevision:
                      type: string
                    acceptedRevision:
                      type: string
                      default: ''
                    servingRevision:
                      type: string
                      default: ''
                    contentDigest:
                      type: string
                    candidateCount:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                      default: 0
                    droppedCandidates:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                      default: 0
                    renderedAt:
                      type: string
                      default: ''
                    configMapResourceVersion:
                      type: string
                      default: ''
                    phase:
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
                      type: string
                      default: ''
                    message:
                      type: string
                      default: ''
                    observedGeneration:
                      type: integer
                      default: 0
              consumerConfigStatus:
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
                      type: string
                    namespace:
                      type: string
                    configMapName:
                      type: string
                      default: ''
                    phase:
                      type: string
                      enum:
                      - Rendered
                      - Error
                      - Disabled
                    reason:
                      type: string
                      default: ''
                    message:
                      type: string
                      default: ''
                    observedGeneration:
                      type: integer
                      default: 0
              budgetStatus:
                type: array
                default: []
                items:
                  description: One tenant's cap, and a lower bound of its spend at all sites; zero unless spend
                    is tracked.
                  type: object
                  required:
                  - tenantId
                  - capUsd
                  - spendUsd
                  - spendRatio
                  properties:
                    tenantId:
                      type: string
                    capUsd:
                      type: number
                    spendUsd:
                      type: number
                    spendRatio:
                      type: number
              spendLedger:
                description: 'The operator''s record of spend, from which a new leader continues. sources: the reports
                  that this site''s totals include. forgottenBefore: sources that started before this Unix time
                  may have been dropped from the list.'
                type: object
                properties:
                  sites:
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
                          type: string
                        microUsd:
                          type: object
                          additionalProperties:
                            type: integer
                            minimum: 0
                  sources:
                    type: array
                    default: []
                    items:
                      description: 'The last report of one gateway process. startedAt: Unix seconds.'
                      type: object
                      required:
                      - source
                      - startedAt
                      - microUsd
                      properties:
                        source:
                          type: string
                        startedAt:
                          type: integer
                          minimum: 0
                        microUsd:
                          type: object
                          additionalProperties:
                            type: integer
                            minimum: 0
                  forgottenBefore:
                    type: integer
                    minimum: 0
                    default: 0
                nullable: true
              conditions:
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
                      type: string
                      minLength: 1
                      maxLength: 316
                    status:
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      type: string
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      minLength: 1
                      maxLength: 1024
                    message:
                      type: string
                      maxLength: 32768
                      default: ''
                    observedGeneration:
                      type: integer
                      minimum: 0
                      nullable: true
                    lastTransitionTime:
                      type: string
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
              observedGeneration:
                type: integer
                default: 0
            nullable: true
