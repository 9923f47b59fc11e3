site_name: Praxis Grid
site_url: !ENV [SITE_URL, null]
repo_url: !ENV [REPO_URL, null]
edit_uri: ""
site_dir: .site
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
hooks: [docs/source_links.py]
# guides/install-grid.md is a link at the path that the released charts name.
exclude_docs: |
  /guides/install-grid.md
  *.py
  __pycache__/
theme:
  name: material
  font: false
  features: [navigation.tabs, navigation.sections, content.code.copy]
extra_css: [tables.css]
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # the same anchors as on GitHub
nav:
  - Home: index.md
  - Forge:
      - Guides:
          - guides/forge/tutorial.md
          - guides/forge/services.md
          - guides/forge/clusters.md
          - guides/forge/stacks.md
          - guides/forge/configuration.md
          - guides/forge/cli.md
          - guides/forge/images.md
          - guides/forge/faults.md
          - guides/forge/failover-tests.md
          - guides/forge/runtimes.md
      - Reference:
          - reference/forge-yaml.md
          - reference/python.md
  - Gateway:
      - Guides:
          - guides/gateway/standalone-gateway.md
          - guides/gateway/budgets.md
          - guides/gateway/operations.md
          - guides/gateway/busy-providers.md
          - guides/gateway/server-health.md
          - guides/gateway/jwt.md
          - guides/gateway/mcp.md
          - guides/gateway/monitoring.md
      - Reference:
          - reference/gateway-short-form.md
          - reference/gateway.md
          - reference/gateway-config.md
          - reference/filters.md
          - reference/shared-state.md
          - reference/gateway-behaviour.md
  - Grid:
      - Guides:
          - guides/grid/without-kubernetes.md
          - guides/grid/install-grid.md
          - guides/grid/fit-your-cluster.md
          - guides/grid/container-image.md
          - guides/grid/operations.md
          - guides/grid/production.md
          - guides/grid/first-lab.md
          - guides/grid/own-models.md
          - guides/grid/benchmark.md
      - Reference:
          - reference/crds.md
          - reference/providers.md
          - reference/gossip.md
          - reference/consumer-config.md
          - reference/grid-behaviour.md
          - reference/verifier.md
          - reference/simulator.md
  - General:
      - Guides:
          - guides/troubleshooting.md
          - upgrading.md
      - Reference:
          - reference/commands.md
          - reference/environment.md
          - reference/metrics.md
          - compatibility.md
          - performance.md
  - Internals:
      - architecture/overview.md
      - architecture/forge.md
      - architecture/embedded.md
      - architecture/routing.md
      - architecture/edge-wire.md
      - architecture/mesh.md
      - architecture/overlay-contract.md
      - architecture/auth.md
      - architecture/external-ingress.md
      - testing.md
