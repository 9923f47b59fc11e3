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
      - uses: actions/checkout@v4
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
      python: "3.12"
  floors:
    uses: ./.github/workflows/stage.yml
    with:
      stage: floors
      python: "3.12"
