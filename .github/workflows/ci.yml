name: ci
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
permissions:
  contents: read
concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  stages:
    uses: ./.github/workflows/stage.yml
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, test, slow, oldest, real, grid-kind]
    with:
      stage: ${{ matrix.stage }}
  nightly:
    if: github.event_name == 'schedule'
    uses: ./.github/workflows/long.yml
