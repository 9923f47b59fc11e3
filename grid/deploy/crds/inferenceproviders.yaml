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
            description: Desired state of an InferenceProvider.
            type: object
            required:
            - gridNetworkRef
            - providerKind
            - backendKind
            - endpoint
            properties:
              gridNetworkRef:
                description: The GridNetwork that it serves.
                type: string
              providerKind:
                description: The engine; informational, except that for `tgi` an empty metrics page means idle.
                type: string
              backendKind:
                description: One of local, remote, cloud_managed and api_provider. All but the first two are outside
                  the grid, and so is a known vendor's own API.
                type: string
              endpoint:
                description: The backend's http or https base URL.
                type: string
              models:
                description: The models that it serves.
                type: array
                default: []
                items:
                  description: A model that the provider serves, named as in requests.
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      description: The model, as named in requests.
                      type: string
                    model:
                      description: Its name at the vendor or server, which is sent and priced; `name` if unset.
                      type: string
                      pattern: ^[!-~]{1,256}$
                      nullable: true
                    capabilities:
                      description: What it can do; informational only.
                      type: array
                      default: []
                      items:
                        type: string
                    contextWindow:
                      description: Its context in tokens; `/v1/models` reports the smallest of all providers.
                      type: integer
                      minimum: 0
                      maximum: 4294967295
                      nullable: true
                    prices:
                      description: Its prices, in place of those in `spending`.
                      type: object
                      properties:
                        inputPrice:
                          description: The price of prompt tokens.
                          type: number
                          minimum: 0
                          maximum: 1000000.0
                          nullable: true
                        outputPrice:
                          description: The price of generated tokens.
                          type: number
                          minimum: 0
                          maximum: 1000000.0
                          nullable: true
                        cacheReadPrice:
                          description: The price of cache reads.
                          type: number
                          minimum: 0
                          maximum: 1000000.0
                          nullable: true
                        cacheWritePrice:
                          description: The price of cache writes.
                          type: number
                          minimum: 0
                          maximum: 1000000.0
                          nullable: true
                        longCacheWritePrice:
                          description: The same for an hour or more.
                          type: number
                          minimum: 0
                          maximum: 1000000.0
                          nullable: true
                        listedAs:
                          description: The model's name in genai-prices, at Azure or if the name that is sent is
                            not listed.
                          type: string
                          maxLength: 256
                          nullable: true
                      nullable: true
              modelDiscovery:
                description: Makes the provider also offer the models that its server lists, in addition to those
                  in `models`.
                type: object
                properties:
                  openAiModels:
                    description: The endpoint that lists the provider's models in the OpenAI format. The operator
                      sends the provider's token with the request, unless `auth` is manual.
                    type: object
                    properties:
                      endpoint:
                        description: The base URL; the provider's endpoint if unset.
                        type: string
                        minLength: 1
                        nullable: true
                      path:
                        description: The path of the list.
                        type: string
                        minLength: 1
                        default: /v1/models
                      tls:
                        description: 'TLS settings for an https endpoint: the CA to trust and an optional client
                          certificate.'
                        type: object
                        required:
                        - caSecretRef
                        properties:
                          caSecretRef:
                            description: The CA that verifies the endpoint; key `ca.crt` by default.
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
                          clientCertificateSecretRef:
                            description: A reference to a Secret with a client certificate and its private key.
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
                              certificateKey:
                                description: The data key of the PEM certificate.
                                type: string
                                minLength: 1
                                default: tls.crt
                              privateKeyKey:
                                description: The data key of the PEM private key.
                                type: string
                                minLength: 1
                                default: tls.key
                            nullable: true
                        nullable: true
                nullable: true
              region:
                description: The region of a provider outside the grid; it counts only if its relaying site has
                  the same.
                type: string
                maxLength: 256
                nullable: true
              sovereigntyZone:
                description: The sovereignty zone of a provider outside the grid; it counts only if its site has
                  the same.
                type: string
                maxLength: 256
                nullable: true
              routingClusterRef:
                description: The gateways' upstream cluster for it. The default is `gateway-<site>`, or `gateway-<site>-<name>`
                  for a provider outside the grid and for a model's later servers, if the network has a `providerGateway`.
                type: string
                nullable: true
              siteSelector:
                description: Selects the sites that host it; empty means the operator's own site.
                type: object
                properties:
                  matchLabels:
                    description: The labels that a GridSite must all have.
                    type: object
                    additionalProperties:
                      type: string
              accessPolicy:
                description: Restricts the gateways that may use the provider.
                type: object
                properties:
                  siteSelector:
                    description: Selects the sites of the allowed gateways; empty allows all.
                    type: object
                    properties:
                      matchLabels:
                        description: The labels that a GridSite must all have.
                        type: object
                        additionalProperties:
                          type: string
              auth:
                description: The credential that the last gateway on a request's path sends to the provider. The
                  operator itself reads the credential only for modelDiscovery.
                type: object
                required:
                - strategy
                properties:
                  strategy:
                    description: How to authenticate. All but `bearer_token`, `api_key` and `mtls_only` need `manual`.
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
                    description: Render no credential; the gateway's own configuration supplies it.
                    type: boolean
                    default: false
                  header:
                    description: The request header for `api_key`; x-api-key if unset.
                    type: string
                    pattern: ^[A-Za-z0-9_-]{1,64}$
                    nullable: true
                  secretRef:
                    description: The token, in the namespace of the gateway that sends it; key `token` by default.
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
                nullable: true
              cost:
                description: The provider's prices.
                type: object
                properties:
                  perMillionInputTokens:
                    description: USD per million input tokens, for scoring.
                    type: number
                    default: 0.0
                  perMillionOutputTokens:
                    description: USD per million output tokens; informational only.
                    type: number
                    default: 0.0
                nullable: true
              spending:
                description: The provider's prices, which edges use for budgets, and the caps that its provider
                  gateway enforces. A cap covers all its models and all edges together. Days and months begin at
                  00:00 UTC.
                type: object
                properties:
                  inputPrice:
                    description: The price of prompt tokens.
                    type: number
                    minimum: 0
                    maximum: 1000000.0
                    nullable: true
                  outputPrice:
                    description: The price of generated tokens.
                    type: number
                    minimum: 0
                    maximum: 1000000.0
                    nullable: true
                  cacheReadPrice:
                    description: The price of cache reads.
                    type: number
                    minimum: 0
                    maximum: 1000000.0
                    nullable: true
                  cacheWritePrice:
                    description: The price of cache writes.
                    type: number
                    minimum: 0
                    maximum: 1000000.0
                    nullable: true
                  longCacheWritePrice:
                    description: The same for an hour or more.
                    type: number
                    minimum: 0
                    maximum: 1000000.0
                    nullable: true
                  listedAs:
                    description: The model's name in genai-prices, at Azure or if the name that is sent is not listed.
                    type: string
                    maxLength: 256
                    nullable: true
                  usdPerDay:
                    description: The most to spend in a day.
                    type: number
                    minimum: 0
                    maximum: 1000000000.0
                    nullable: true
                  usdPerMonth:
                    description: The most to spend in a calendar month.
                    type: number
                    minimum: 0
                    maximum: 1000000000.0
                    nullable: true
                  unlimited:
                    description: Says that a paid API has no cap on purpose.
                    type: boolean
                    nullable: true
                  readAfterHangUp:
                    description: Whether gateways read a stream to its end after its client has left. If unset,
                      they do at the vendors that are known to bill the whole answer.
                    type: boolean
                    nullable: true
                nullable: true
              healthCheck:
                description: The operator's HTTP health check of the provider.
                type: object
                properties:
                  endpoint:
                    description: The base URL to check; the provider's endpoint if unset.
                    type: string
                    minLength: 1
                    nullable: true
                  path:
                    description: The path to request; /health if unset.
                    type: string
                    nullable: true
                  interval:
                    description: The time between checks; 5s if unset or invalid.
                    type: string
                    nullable: true
                  timeout:
                    description: The time allowed for a check; 5s if unset or invalid.
                    type: string
                    nullable: true
                  failureThreshold:
                    description: Failed checks in a row that make it Degraded or Unavailable.
                    type: integer
                    minimum: 1
                    maximum: 100
                    default: 3
                  successThreshold:
                    description: Good checks in a row that make it Available again.
                    type: integer
                    minimum: 1
                    maximum: 100
                    default: 2
                  endsRequests:
                    description: Whether gateways end waiting requests once the server has answered nothing for
                      30 s. Set it only for a server inside the grid that answers HTTP while its model is busy.
                    type: boolean
                    nullable: true
                  tls:
                    description: 'TLS settings for an https endpoint: the CA to trust and an optional client certificate.'
                    type: object
                    required:
                    - caSecretRef
                    properties:
                      caSecretRef:
                        description: The CA that verifies the endpoint; key `ca.crt` by default.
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
                      clientCertificateSecretRef:
                        description: A reference to a Secret with a client certificate and its private key.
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
                          certificateKey:
                            description: The data key of the PEM certificate.
                            type: string
                            minLength: 1
                            default: tls.crt
                          privateKeyKey:
                            description: The data key of the PEM private key.
                            type: string
                            minLength: 1
                            default: tls.key
                        nullable: true
                    nullable: true
                nullable: true
              metricsConfig:
                description: The operator's Prometheus scrape of the provider's load.
                type: object
                properties:
                  metricsEndpoint:
                    description: The base URL to scrape; the provider's endpoint if unset.
                    type: string
                    minLength: 1
                    nullable: true
                  path:
                    description: The path of the metrics page.
                    type: string
                    default: /metrics
                  bearerTokenSecretRef:
                    description: A token in the operator's Secret grid-probe-credentials; key `token` by default.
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
                  perReplica:
                    description: Whether to scrape every ready pod of a Service; true if unset. Set false if each
                      reports the load of all.
                    type: boolean
                    nullable: true
                  poolName:
                    description: Use only series whose `name` label has this value.
                    type: string
                    minLength: 1
                    nullable: true
                  queueCapacity:
                    description: The number of waiting requests at which one replica's queue is full.
                    type: integer
                    minimum: 1
                    maximum: 4294967295
                    nullable: true
                  signalNames:
                    description: The Prometheus metrics from which to read the provider's load, instead of the default
                      metrics. Each is a metric name, or a selector such as `name{label="value"}`.
                    type: object
                    properties:
                      queueDepth:
                        description: A gauge of the queue in use, 0 to 1, or of waiting requests if queueCapacity
                          is set.
                        type: string
                        nullable: true
                      kvCacheUtilization:
                        description: A gauge of the KV cache in use, 0 to 1.
                        type: string
                        nullable: true
                      prefixCacheHitRatio:
                        description: A gauge of the prefix cache hit ratio, 0 to 1.
                        type: string
                        nullable: true
                      latencyP99Ms:
                        description: A gauge of the P99 latency in milliseconds, or a latency histogram.
                        type: string
                        nullable: true
                      errorRate:
                        description: A gauge of the share of failed requests; 1 is unhealthy unless a health gauge
                          exists.
                        type: string
                        nullable: true
                      healthy:
                        description: A gauge that is 0 while the provider is unhealthy.
                        type: string
                        nullable: true
                      runningRequests:
                        description: A gauge of the requests being served, from which Grid learns the concurrency.
                        type: string
                        nullable: true
                  staleMetricsSeconds:
                    description: The age in seconds at which a sample is stale; if unset, two scrape intervals and
                      at least 30.
                    type: integer
                    minimum: 1
                    maximum: 4294967295
                    nullable: true
                  timeout:
                    description: The time allowed for a scrape.
                    type: string
                    default: 2s
                  tls:
                    description: 'TLS settings for an https endpoint: the CA to trust and an optional client certificate.'
                    type: object
                    required:
                    - caSecretRef
                    properties:
                      caSecretRef:
                        description: The CA that verifies the endpoint; key `ca.crt` by default.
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
                      clientCertificateSecretRef:
                        description: A reference to a Secret with a client certificate and its private key.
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
                          certificateKey:
                            description: The data key of the PEM certificate.
                            type: string
                            minLength: 1
                            default: tls.crt
                          privateKeyKey:
                            description: The data key of the PEM private key.
                            type: string
                            minLength: 1
                            default: tls.key
                        nullable: true
                    nullable: true
                nullable: true
              trafficPolicy:
                description: Manual control of the provider's traffic.
                type: object
                properties:
                  drain:
                    description: '`existingOnly` lets bound sessions finish; `all` stops all traffic.'
                    type: string
                    enum:
                    - none
                    - existingOnly
                    - all
                    default: none
                nullable: true
              capacityWeight:
                description: Its share of new traffic relative to equal providers; 1 if unset.
                type: integer
                minimum: 1
                maximum: 1000
                nullable: true
              maxConcurrency:
                description: 'The requests that it serves at once, over all its models. Gateways with `spread: least_request`
                  send no more. If unset, Grid learns a soft limit from its metrics.'
                type: integer
                minimum: 1
                maximum: 1000000
                nullable: true
              tools:
                description: The MCP tools that it serves at `/mcp`.
                type: array
                items:
                  description: An MCP tool or an agent, named as in requests.
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      description: The name that requests use.
                      type: string
                nullable: true
              agents:
                description: Agents that are announced to other sites, but not routed.
                type: array
                items:
                  description: An MCP tool or an agent, named as in requests.
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      description: The name that requests use.
                      type: string
                nullable: true
            x-kubernetes-validations:
            - rule: oldSelf.hasValue() || !((!(self.?backendKind.orValue("") in ["local", "remote"]) && ((has(self.spending)
                || has(self.modelDiscovery)) || !(size(self.models) == 0))) && !(((self.?spending.?usdPerDay.hasValue()
                || self.?spending.?usdPerMonth.hasValue()) || self.?spending.?unlimited.orValue(false)) || (((self.?spending.?inputPrice.orValue(1.0)
                + self.?spending.?outputPrice.orValue(1.0)) == 0.0) && self.models.all(each, (!has(each.prices)
                || ((each.?prices.?inputPrice.orValue(1.0) + each.?prices.?outputPrice.orValue(1.0)) == 0.0))))))
              message: 'a paid API needs a cap, as in `spending: {usdPerMonth: 100}`, or `unlimited: true` in spending.
                If it is free, set inputPrice and outputPrice to 0 there'
              optionalOldSelf: true
            - rule: (!((!(self.?backendKind.orValue("") in ["local", "remote"]) && ((has(self.spending) || has(self.modelDiscovery))
                || !(size(self.models) == 0))) && !(((self.?spending.?usdPerDay.hasValue() || self.?spending.?usdPerMonth.hasValue())
                || self.?spending.?unlimited.orValue(false)) || (((self.?spending.?inputPrice.orValue(1.0) + self.?spending.?outputPrice.orValue(1.0))
                == 0.0) && self.models.all(each, (!has(each.prices) || ((each.?prices.?inputPrice.orValue(1.0) +
                each.?prices.?outputPrice.orValue(1.0)) == 0.0)))))) || (((!(oldSelf.?backendKind.orValue("") in
                ["local", "remote"]) && ((has(oldSelf.spending) || has(oldSelf.modelDiscovery)) || !(size(oldSelf.models)
                == 0))) && !(((oldSelf.?spending.?usdPerDay.hasValue() || oldSelf.?spending.?usdPerMonth.hasValue())
                || oldSelf.?spending.?unlimited.orValue(false)) || (((oldSelf.?spending.?inputPrice.orValue(1.0)
                + oldSelf.?spending.?outputPrice.orValue(1.0)) == 0.0) && oldSelf.models.all(each, (!has(each.prices)
                || ((each.?prices.?inputPrice.orValue(1.0) + each.?prices.?outputPrice.orValue(1.0)) == 0.0))))))
                && !(has(self.spending) && !has(oldSelf.spending))))
              message: 'a paid API needs a cap, as in `spending: {usdPerMonth: 100}`, or `unlimited: true` in spending.
                If it is free, set inputPrice and outputPrice to 0 there'
            - rule: oldSelf.hasValue() || (!(!(self.?backendKind.orValue("") in ["local", "remote"]) && (!(((((self.?spending.?inputPrice.orValue(0.0)
                + self.?spending.?outputPrice.orValue(0.0)) + self.?spending.?cacheReadPrice.orValue(0.0)) + self.?spending.?cacheWritePrice.orValue(0.0))
                + self.?spending.?longCacheWritePrice.orValue(0.0)) == 0.0) || self.?spending.?listedAs.hasValue()))
                || (size(self.models.filter(each, !has(each.prices))) <= 1))
              message: 'the prices or listedAs in a paid API''s spending may cover only one model: give each other
                model its own `prices`, or remove them from spending if the vendor lists every model'
              optionalOldSelf: true
            - rule: '((!(!(self.?backendKind.orValue("") in ["local", "remote"]) && (!(((((self.?spending.?inputPrice.orValue(0.0)
                + self.?spending.?outputPrice.orValue(0.0)) + self.?spending.?cacheReadPrice.orValue(0.0)) + self.?spending.?cacheWritePrice.orValue(0.0))
                + self.?spending.?longCacheWritePrice.orValue(0.0)) == 0.0) || self.?spending.?listedAs.hasValue()))
                || self.models.exists_one(each, !has(each.prices))) || (size(self.models.filter(each, !has(each.prices)))
                <= ((!(oldSelf.?backendKind.orValue("") in ["local", "remote"]) && (!(((((oldSelf.?spending.?inputPrice.orValue(0.0)
                + oldSelf.?spending.?outputPrice.orValue(0.0)) + oldSelf.?spending.?cacheReadPrice.orValue(0.0))
                + oldSelf.?spending.?cacheWritePrice.orValue(0.0)) + oldSelf.?spending.?longCacheWritePrice.orValue(0.0))
                == 0.0) || oldSelf.?spending.?listedAs.hasValue())) ? size(oldSelf.models.filter(each, !has(each.prices)))
                : 0)))'
              message: 'the prices or listedAs in a paid API''s spending may cover only one model: give each other
                model its own `prices`, or remove them from spending if the vendor lists every model'
          status:
            description: Observed state of an InferenceProvider.
            type: object
            properties:
              phase:
                description: Pending until it has a network, a site and a probe result. Degraded responds with errors;
                  Unavailable does not respond or has an invalid spec.
                type: string
                enum:
                - Pending
                - Available
                - Degraded
                - Unavailable
                default: Pending
              reason:
                description: Why it is not Available, in CamelCase.
                type: string
                nullable: true
              matchingSites:
                description: The sites that host it.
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
                    description: Whether it takes all sessions, only bound ones, or none.
                    type: string
                    enum:
                    - new_and_existing
                    - existing_only
                    - none
                  reason:
                    description: The cause of the state, such as `open` or `overloaded`.
                    type: string
                    default: ''
                nullable: true
              routingCluster:
                description: The upstream cluster that the operator chose for an own server, which keeps it.
                type: string
                nullable: true
              discoveredModels:
                description: The models that modelDiscovery last found.
                type: array
                items:
                  type: string
                nullable: true
              unlistedModels:
                description: The names in spec.models that its server does not list.
                type: array
                items:
                  type: string
                nullable: true
              conditions:
                description: Ready, SpecHonoured, ModelsDiscovered, MetricsRead, OpenToNewWork and Shared.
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
