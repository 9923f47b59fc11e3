# The clusters. Their properties are what the stacks, manifests and configs read.
spec:
  clusters:
    - repeat: region in lists.regions
      name: "{{ region.name }}"
      allowUncheckedRules: true  # matters only without a CEL engine; the tests check these objects
      # The first three run while MetalLB starts.
      stacks: [base, provider-config, models, swim, provider]
      properties:
        operators: 1
        sims: "{{ region.sims }}"
        sites: "{{ lists.sites }}"
        edges: "{{ lists.edges }}"

    - name: edge-control
      allowUncheckedRules: true
      stacks: [base, swim, grid-control, edge-config]
      properties:
        operators: 2
        sites: "{{ lists.sites }}"
        edges: "{{ lists.edges }}"

  lists:
    # Every member of the grid. Each cluster gets a GridSite for each.
    sites:
      - repeat: region in lists.regions
        name: "{{ region.name }}"
        role: provider
        region: "{{ region.region }}"
        zone: "{{ region.zone }}"
      - name: edge-control
        role: edge
        region: us-east
        zone: us-east-2
      - repeat: edge in lists.edges
        name: edge-{{ edge.name }}
        role: edge
        region: "{{ edge.region }}"
        zone: "{{ edge.zone }}"
