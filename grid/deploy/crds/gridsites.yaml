apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gridsites.grid.praxis-proxy.io
spec:
  group: grid.praxis-proxy.io
  scope: Cluster
  names:
    kind: GridSite
    listKind: GridSiteList
    plural: gridsites
    singular: gridsite
    shortNames:
    - gsite
    categories:
    - grid
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Network
      type: string
      jsonPath: .spec.gridNetworkRef
    - name: Role
      type: string
      jsonPath: .spec.role
    - name: Region
      type: string
      jsonPath: .spec.region
      priority: 1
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
        description: 'A participating site: a provider of capacity, an edge that consumes it, or both.'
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
            description: Desired state of a GridSite.
            type: object
            required:
            - gridNetworkRef
            properties:
              gridNetworkRef:
                description: The GridNetwork that it belongs to.
                type: string
              additionalNetworkRefs:
                description: Other GridNetworks that trust this site. The operator's own site is in all.
                type: array
                maxItems: 16
                items:
                  type: string
                nullable: true
              role:
                description: An edge only consumes capacity and needs no peers; a provider gets traffic once verified.
                type: string
                enum:
                - provider
                - edge
                - combined
                default: provider
              region:
                description: Its region, for locality and tenant regions.
                type: string
                nullable: true
              zone:
                description: Its zone within the region, for locality.
                type: string
                nullable: true
              sovereigntyZone:
                description: Gateways at this site use only providers with the same value.
                type: string
                nullable: true
              gatewayEndpoint:
                description: The gateway's address and TLS settings. The operator fills in what you omit.
                type: object
                properties:
                  address:
                    description: The gateway's `host:port`; discovered if unset.
                    type: string
                  tls:
                    description: TLS settings for a site's gateway.
                    type: object
                    properties:
                      mode:
                        description: Only `Mutual` can verify the site, so `Plaintext` gets no traffic.
                        type: string
                        enum:
                        - Mutual
                        - Plaintext
                        default: Mutual
                      serverName:
                        description: The name sent as SNI, which the certificate must contain.
                        type: string
                        minLength: 1
                        maxLength: 253
                        nullable: true
                nullable: true
              egress:
                description: The legacy name of gatewayEndpoint.
                type: object
                properties:
                  address:
                    description: The gateway's `host:port`; discovered if unset.
                    type: string
                  tls:
                    description: TLS settings for a site's gateway.
                    type: object
                    properties:
                      mode:
                        description: Only `Mutual` can verify the site, so `Plaintext` gets no traffic.
                        type: string
                        enum:
                        - Mutual
                        - Plaintext
                        default: Mutual
                      serverName:
                        description: The name sent as SNI, which the certificate must contain.
                        type: string
                        minLength: 1
                        maxLength: 253
                        nullable: true
                nullable: true
              trust:
                description: The site's pinned certificate fingerprints, and whether its gossip must be signed.
                  A site with pins is verified by them instead of by the CA in its network's `trust`.
                type: object
                properties:
                  canonicalFingerprints:
                    description: The hex SHA-256 of the DER leaf certificate; list two during rotation.
                    type: array
                    minItems: 1
                    maxItems: 2
                    items:
                      type: string
                      pattern: ^[0-9a-f]{64}$
                    nullable: true
                  certFingerprint:
                    description: Unsupported legacy field; a site that sets it is not trusted.
                    type: string
                    nullable: true
                  signatures:
                    description: Whether gossiped state must be signed with a trusted key. If unset, it must, except
                      from a pinned site that has never signed.
                    type: string
                    enum:
                    - Required
                    - Optional
                    nullable: true
                nullable: true
            x-kubernetes-validations:
            - rule: '!has(self.egress) || !has(self.gatewayEndpoint) || self.egress.address == self.gatewayEndpoint.address'
              message: egress is the legacy name of gatewayEndpoint, so their addresses must match
          status:
            description: Observed state of a GridSite.
            type: object
            properties:
              phase:
                description: The site's progress from discovery to Active, which means verified, or its loss.
                type: string
                enum:
                - Pending
                - Discovered
                - Connecting
                - Active
                - Unreachable
                - Left
                default: Pending
              reason:
                description: The cause of the phase, in CamelCase.
                type: string
                default: ''
              message:
                description: Details of any problem.
                type: string
                default: ''
              capabilities:
                description: The kinds of service that the site offers.
                type: object
                properties:
                  inference:
                    description: Whether it offers models.
                    type: boolean
                    default: false
                  agentTools:
                    description: Whether it offers MCP tools.
                    type: boolean
                    default: false
                  agentToAgent:
                    description: Whether it offers agents.
                    type: boolean
                    default: false
              providers:
                description: What another site gossips, up to 256 KiB of names.
                type: array
                items:
                  description: A summary of one InferenceProvider at another site, as that site reports it through
                    gossip.
                  type: object
                  required:
                  - name
                  - phase
                  - drain
                  - cluster
                  properties:
                    name:
                      description: The InferenceProvider's name at that site.
                      type: string
                    phase:
                      description: Its phase there.
                      type: string
                    drain:
                      description: Its trafficPolicy.drain.
                      type: string
                    invalid:
                      description: Whether a settings error makes it Unavailable.
                      type: boolean
                      default: false
                    cluster:
                      description: The gateways' upstream cluster for it.
                      type: string
                    serves:
                      description: Its models and tools.
                      type: array
                      default: []
                      items:
                        type: string
                nullable: true
              lastProbeTime:
                description: When its gateway was probed; updated every ten minutes while nothing else changes.
                type: string
                nullable: true
              lastTransitionTime:
                description: When the phase last changed, in RFC 3339.
                type: string
                nullable: true
              publicCertPem:
                description: The certificate that the site gossips.
                type: string
                nullable: true
              conditions:
                description: Ready, MemberAlive, StateSigned, and any problem with its region or certificate.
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
