name: long
on:
  workflow_call:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: echo "parts=$(python3 -m tests.long --matrix)" >> "$GITHUB_OUTPUT"
  parts:
    needs: list
    uses: ./.github/workflows/stage.yml
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.parts) }}
    with:
      stage: ${{ matrix.stage }}
      parts: ${{ matrix.part }}
  floors:
    uses: ./.github/workflows/stage.yml
    with:
      stage: floors
  default-node:
    # The other jobs pin their node. This one uses what users get: the newest kind, with its default node.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: GOBIN="$HOME/.local/bin" go install sigs.k8s.io/kind@latest
      - uses: actions/setup-python@v7
        with: {python-version: "3.15"}
      - run: PRAXIS_COMPILE=0 pipx install --python python3 .
      - run: praxis-forge --config environments/two-clusters/forge.yaml --runtime docker up --wait
      - run: praxis-forge --config environments/two-clusters/forge.yaml status
