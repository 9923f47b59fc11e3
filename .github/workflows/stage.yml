name: stage
on:
  workflow_call:
    inputs:
      stage:
        description: An argument of .ci/run
        type: string
        required: true
      parts:
        description: The parts of a long stage; all if empty
        type: string
        default: ""
permissions:
  contents: read
jobs:
  run:
    # Hosted runners use cgroup v2, where the KIND tests use the official node; see docs/testing.md.
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ endsWith(inputs.stage, 'long') && 300 || 60 }}
    container:
      image: python:3.15-bookworm  # .ci/run adds 3.14 where a stage needs it
      options: --privileged --cgroupns host --init --volume /tmp
    env:
      STAGE: ${{ inputs.stage }}
      PARTS: ${{ inputs.parts }}
      PRAXIS_TEST_REPEAT_PERCENT: ${{ github.event_name == 'schedule' && '100' || '10' }}
      PRAXIS_TEST_RETRY: ${{ github.ref_type == 'tag' && '0' || '1' }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # the compatibility tests run each release
      - uses: mamba-org/setup-micromamba@v3
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/praxis-grid
            ~/.cache/uv
          key: ${{ inputs.stage }}-${{ hashFiles('requirements/*.txt', 'tests/kind/**') }}
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run "$STAGE"
