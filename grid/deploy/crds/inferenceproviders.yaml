apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: inferenceproviders.grid.praxis-proxy.io
spec:
  group: grid.praxis-proxy.io
  scope: Cluster
  names:
    kind: InferenceProvider
    listKind: InferenceProviderList
    plural: inferenceproviders
    singular: inferenceprovider
    shortNames:
    - iprov
    categories:
    - grid
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - name: Provider
      type: string
      jsonPath: .spec.providerKind
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Admission
      type: string
      jsonPath: .status.admission.state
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
        description: An inference backend that a site offers to the grid.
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
            description: 'Desired state of an InferenceProvider. providerKind: informational, except that for `tgi`
              an empty metrics page means idle. siteSelector: the sites that host the provider; empty means the
              operator''s own site. routingClusterRef: the gateways'' upstream cluster for it; defaults to `gateway-<site>`.
              backendKind: local, remote, cloud_managed or api_provider. All but the first two are outside the grid.
              region, sovereigntyZone: where a provider outside the grid runs. Each counts only if its site, which
              relays the requests, has the same. capacityWeight: its share of new traffic relative to equal providers;
              1 if unset. maxConcurrency: the requests that it serves at once, over all its models. Gateways with
              `spread: least_request` send no more. If unset, Grid learns a soft limit from its metrics. tools:
              MCP tools served at `/mcp`. agents: announced to other sites, but not routed.'
            type: object
            required:
            - gridNetworkRef
            - providerKind
            - backendKind
            - endpoint
            properties:
              gridNetworkRef:
                type: string
              providerKind:
                type: string
              backendKind:
                type: string
              endpoint:
                type: string
              models:
                type: array
                default: []
                items:
                  description: 'A model that the provider serves, named as in requests. capabilities, contextWindow:
                    informational only.'
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      type: string
                    capabilities:
                      type: array
                      default: []
                      items:
                        type: string
                    contextWindow:
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                      nullable: true
              region:
                type: string
                maxLength: 256
                nullable: true
              sovereigntyZone:
                type: string
                maxLength: 256
                nullable: true
              routingClusterRef:
                type: string
                nullable: true
              siteSelector:
                description: Selects GridSites that have all the given labels. The parent field defines the empty
                  selector.
                type: object
                properties:
                  matchLabels:
                    type: object
                    additionalProperties:
                      type: string
              accessPolicy:
                description: Restricts the provider to gateways whose site matches siteSelector. An empty selector
                  allows all.
                type: object
                properties:
                  siteSelector:
                    description: Selects GridSites that have all the given labels. The parent field defines the
                      empty selector.
                    type: object
                    properties:
                      matchLabels:
                        type: object
                        additionalProperties:
                          type: string
              auth:
                description: 'The credential that the final hop sends to the provider. The operator never reads
                  the Secret. header: the request header for `api_key`; defaults to x-api-key.'
                type: object
                required:
                - strategy
                properties:
                  strategy:
                    type: string
                    enum:
                    - api_key
                    - bearer_token
                    - custom
                    - mtls_only
                    - oauth2
                    - service_account
                    - sigv4
                  manual:
                    type: boolean
                    default: false
                  header:
                    type: string
                    pattern: ^[A-Za-z0-9_-]{1,64}$
                    nullable: true
                  secretRef:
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
                nullable: true
              cost:
                description: 'The provider''s price in USD per million tokens. Scoring uses the input price. perMillionOutputTokens:
                  informational only.'
                type: object
                properties:
                  perMillionInputTokens:
                    type: number
                    default: 0.0
                  perMillionOutputTokens:
                    type: number
                    default: 0.0
                nullable: true
              healthCheck:
                description: HTTP health check of `path` on `endpoint`, which defaults to the provider's endpoint.
                  The thresholds count consecutive results. An invalid interval or timeout falls back to its default.
                type: object
                properties:
                  endpoint:
                    type: string
                    minLength: 1
                    nullable: true
                  path:
                    type: string
                    nullable: true
                  interval:
                    type: string
                    nullable: true
                  timeout:
                    type: string
                    nullable: true
                  failureThreshold:
                    type: integer
                    minimum: 1
                    maximum: 100
                    default: 3
                  successThreshold:
                    type: integer
                    minimum: 1
                    maximum: 100
                    default: 2
                  tls:
                    description: 'TLS settings for an https endpoint: the CA to trust and an optional client certificate.'
                    type: object
                    required:
                    - caSecretRef
                    properties:
                      caSecretRef:
                        description: A reference to one key of a Secret. The default key depends on the referring
                          field.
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
                      clientCertificateSecretRef:
                        description: A reference to a Secret with a client certificate and its private key.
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
                          certificateKey:
                            type: string
                            minLength: 1
                            default: tls.crt
                          privateKeyKey:
                            type: string
                            minLength: 1
                            default: tls.key
                        nullable: true
                    nullable: true
                nullable: true
              metricsConfig:
                description: 'Prometheus scrape of `path` on `metricsEndpoint`, which defaults to the provider''s
                  endpoint. bearerTokenSecretRef: a key of the operator''s Secret grid-probe-credentials; `token`
                  by default. poolName: use only series whose `name` label has this value. queueCapacity: the number
                  of waiting requests that counts as a full queue. staleMetricsSeconds: the age at which a sample
                  becomes stale; by default two scrape intervals, and at least 30.'
                type: object
                properties:
                  metricsEndpoint:
                    type: string
                    minLength: 1
                    nullable: true
                  path:
                    type: string
                    default: /metrics
                  bearerTokenSecretRef:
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
                  poolName:
                    type: string
                    minLength: 1
                    nullable: true
                  queueCapacity:
                    type: integer
                    minimum: 1
                    maximum: 4294967295
                    nullable: true
                  signalNames:
                    description: 'Prometheus metric names that override the built-in names for known engines. runningRequests:
                      a gauge of the requests being served, from which Grid learns the concurrency.'
                    type: object
                    properties:
                      queueDepth:
                        type: string
                        nullable: true
                      kvCacheUtilization:
                        type: string
                        nullable: true
                      prefixCacheHitRatio:
                        type: string
                        nullable: true
                      latencyP99Ms:
                        type: string
                        nullable: true
                      errorRate:
                        type: string
                        nullable: true
                      healthy:
                        type: string
                        nullable: true
                      runningRequests:
                        type: string
                        nullable: true
                  staleMetricsSeconds:
                    type: integer
                    minimum: 1
                    maximum: 4294967295
                    nullable: true
                  timeout:
                    type: string
                    default: 2s
                  tls:
                    description: 'TLS settings for an https endpoint: the CA to trust and an optional client certificate.'
                    type: object
                    required:
                    - caSecretRef
                    properties:
                      caSecretRef:
                        description: A reference to one key of a Secret. The default key depends on the referring
                          field.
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
                      clientCertificateSecretRef:
                        description: A reference to a Secret with a client certificate and its private key.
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
                          certificateKey:
                            type: string
                            minLength: 1
                            default: tls.crt
                          privateKeyKey:
                            type: string
                            minLength: 1
                            default: tls.key
                        nullable: true
                    nullable: true
                nullable: true
              trafficPolicy:
                description: Manual drain. `existingOnly` lets bound sessions finish; `all` stops all traffic.
                type: object
                properties:
                  drain:
                    type: string
                    enum:
                    - none
                    - existingOnly
                    - all
                    default: none
                nullable: true
              capacityWeight:
                type: integer
                minimum: 1
                maximum: 1000
                nullable: true
              maxConcurrency:
                type: integer
                minimum: 1
                maximum: 1000000
                nullable: true
              tools:
                type: array
                items:
                  description: An MCP tool or an agent, named as in requests.
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      type: string
                nullable: true
              agents:
                type: array
                items:
                  description: An MCP tool or an agent, named as in requests.
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      type: string
                nullable: true
          status:
            description: Observed state of an InferenceProvider. matchingSites lists the sites that host it.
            type: object
            properties:
              phase:
                type: string
                enum:
                - Pending
                - Available
                - Degraded
                - Unavailable
                default: Pending
              reason:
                type: string
                nullable: true
              matchingSites:
                type: array
                default: []
                items:
                  type: string
              admission:
                description: The sessions that the provider accepts, and why. A restarted operator resumes from
                  this state.
                type: object
                required:
                - state
                properties:
                  state:
                    type: string
                    enum:
                    - new_and_existing
                    - existing_only
                    - none
                  reason:
                    type: string
                    default: ''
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
