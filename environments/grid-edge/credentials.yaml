# Certificates and secrets. Forge generates them under .forge/ and keeps them until `down`.
spec:
  certificates:
    authorities:
      - name: grid-ca  # members of the grid trust it
        commonName: Praxis Grid lab CA
        organization: praxis-grid
      - name: public-ca  # clients trust it
        commonName: Praxis Grid public lab CA
        organization: praxis-grid

    leaves:
      - repeat: edge in lists.edges
        name: edge-{{ edge.name }}
        authority: grid-ca
        organization: praxis-grid
        sans:
          dns:
            - edge-{{ edge.name }}.grid.internal

      - name: edge-control
        authority: grid-ca
        organization: praxis-grid
        sans:
          dns: [edge-control.grid.internal]
        secrets:
          - cluster: edge-control
            name: site-tls
            namespace: grid-system

      - repeat: region in lists.regions
        name: "{{ region.name }}"
        authority: grid-ca
        organization: praxis-grid
        sans:
          dns:
            - "{{ region.name }}.grid.internal"
        secrets:
          - cluster: "{{ region.name }}"
            name: site-tls
            namespace: grid-system

      # For examples/workload-gateway.yaml.
      - name: workload
        authority: grid-ca
        organization: praxis-grid
        sans:
          dns: [workload.grid.internal]
        secrets:
          - cluster: edge-control
            name: workload-tls
            namespace: grid-system

      # Signed by the grid's CA but not an edge: the verifier checks that gateways refuse it.
      - name: stranger
        authority: grid-ca
        organization: somebody-else
        sans:
          dns: [stranger.grid.internal]

      # The server certificate that every edge shows to clients.
      - name: public
        authority: public-ca
        organization: praxis-grid
        sans:
          dns: [api.grid.test, localhost]
          ip: [127.0.0.1]
        usages: [server]

  secrets:
    - name: grid-swim-key  # encrypts the operators' gossip
      encoding: raw
    - name: affinity-key  # makes every edge send a session to the same provider
    - name: demo-api-key  # what clients send to an edge
      bytes: 24
    - name: provider-token  # what a provider gateway sends to a model server
      bytes: 24
