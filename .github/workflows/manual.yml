name: manual
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: manual
jobs:
  publish:
    # To publish, choose GitHub Actions as the source under Settings > Pages.
    if: github.event.repository.has_pages
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with: {python-version: "3.15"}
      - id: pages
        uses: actions/configure-pages@v6
      - run: make site PYTHON=python3
        env:
          SITE_URL: ${{ steps.pages.outputs.base_url }}
          REPO_URL: ${{ github.server_url }}/${{ github.repository }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: .site
      - id: deploy
        uses: actions/deploy-pages@v5
