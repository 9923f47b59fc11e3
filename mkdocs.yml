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
plugins:
  - search
exclude_docs: |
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
  - Home:
      - index.md
      - install.md
  - Forge:
      - Guides:
          - guides/forge/tutorial.md
          - guides/forge/attach.md
          - guides/forge/compose.md
          - guides/forge/services.md
          - guides/forge/clusters.md
          - guides/forge/stacks.md
          - guides/forge/configuration.md
          - guides/forge/cli.md
          - guides/forge/images.md
          - guides/forge/ci.md
          - guides/forge/faults.md
          - guides/forge/pod-faults.md
          - guides/forge/drill.md
          - guides/forge/sweep.md
          - guides/forge/failover-tests.md
          - guides/forge/runtimes.md
      - Reference:
          - reference/forge-yaml.md
          - reference/python.md
          - reference/lifecycle.md
          - reference/compose.md
          - reference/clusters.md
          - reference/templates.md
          - reference/runtimes.md
          - reference/faults.md
          - reference/sweep.md
  - Gateway:
      - Guides:
          - guides/gateway/standalone-gateway.md
          - guides/gateway/routing.md
          - guides/gateway/budgets.md
          - guides/gateway/several-gateways.md
          - guides/gateway/operations.md
          - guides/gateway/full-form.md
      - Reference:
          - reference/gateway-short-form.md
          - reference/gateway-config.md
          - reference/filters.md
          - reference/spending.md
          - reference/gateway-requests.md
          - reference/gateway-operations.md
  - Grid:
      - Guides:
          - guides/grid/without-kubernetes.md
          - guides/grid/install-grid.md
          - guides/grid/providers.md
          - guides/grid/operations.md
          - guides/grid/labs.md
      - Reference:
          - reference/crds.md
          - reference/sites.md
  - General:
      - Guides:
          - guides/troubleshooting.md
          - upgrading.md
          - support.md
          - performance.md
      - Reference:
          - reference/commands.md
          - reference/environment.md
          - reference/metrics.md
          - reference/limits.md
  - Internals:
      - architecture/overview.md
      - architecture/forge.md
      - architecture/embedded.md
      - architecture/routing.md
      - architecture/server-health.md
      - architecture/edge-wire.md
      - architecture/mesh.md
      - architecture/overlay-contract.md
      - architecture/auth.md
      - architecture/external-ingress.md
      - architecture/verifier.md
      - testing.md
