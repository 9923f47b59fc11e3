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
            description: 'Desired state of a GridSite. additionalNetworkRefs: other GridNetworks that trust this
              site. The operator''s own site is in all. role: an edge only consumes capacity and needs no peers;
              a provider gets traffic once verified. gatewayEndpoint: maintained by the operator. egress is its
              legacy name.'
            type: object
            required:
            - gridNetworkRef
            properties:
              gridNetworkRef:
                type: string
              additionalNetworkRefs:
                type: array
                maxItems: 16
                items:
                  type: string
                nullable: true
              role:
                type: string
                enum:
                - provider
                - edge
                - combined
                default: provider
              region:
                type: string
                nullable: true
              zone:
                type: string
                nullable: true
              sovereigntyZone:
                type: string
                nullable: true
              gatewayEndpoint:
                description: The address (`host:port`) and TLS settings of the site's gateway.
                type: object
                required:
                - address
                properties:
                  address:
                    type: string
                  tls:
                    description: TLS settings for a site's gateway. serverName is sent as SNI and must appear in
                      the certificate.
                    type: object
                    properties:
                      mode:
                        type: string
                        enum:
                        - Mutual
                        - Plaintext
                        default: Mutual
                      serverName:
                        type: string
                        minLength: 1
                        maxLength: 253
                        nullable: true
                nullable: true
              egress:
                description: The address (`host:port`) and TLS settings of the site's gateway.
                type: object
                required:
                - address
                properties:
                  address:
                    type: string
                  tls:
                    description: TLS settings for a site's gateway. serverName is sent as SNI and must appear in
                      the certificate.
                    type: object
                    properties:
                      mode:
                        type: string
                        enum:
                        - Mutual
                        - Plaintext
                        default: Mutual
                      serverName:
                        type: string
                        minLength: 1
                        maxLength: 253
                        nullable: true
                nullable: true
              trust:
                description: 'The site''s pinned certificates. canonicalFingerprints: hex SHA-256 of the DER leaf
                  certificate; list two during rotation. certFingerprint: unsupported legacy field; a site that
                  sets it is not trusted. signatures: whether gossiped state must be signed with a pinned key; by
                  default, once the site has signed.'
                type: object
                properties:
                  canonicalFingerprints:
                    type: array
                    minItems: 1
                    maxItems: 2
                    items:
                      type: string
                      pattern: ^[0-9a-f]{64}$
                    nullable: true
                  certFingerprint:
                    type: string
                    nullable: true
                  signatures:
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
            description: 'Observed state of a GridSite. lastProbeTime: when its gateway was probed; updated every
              ten minutes while nothing else changes. publicCertPem: the certificate that the site gossips.'
            type: object
            properties:
              phase:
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
                type: string
                default: ''
              message:
                type: string
                default: ''
              capabilities:
                description: The kinds of service that the site offers.
                type: object
                properties:
                  inference:
                    type: boolean
                    default: false
                  agentTools:
                    type: boolean
                    default: false
                  agentToAgent:
                    type: boolean
                    default: false
              lastProbeTime:
                type: string
                nullable: true
              lastTransitionTime:
                type: string
                nullable: true
              publicCertPem:
                type: string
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
