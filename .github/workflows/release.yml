name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  tests:
    uses: ./.github/workflows/stage.yml
    strategy:
      matrix:
        stage: [lint, test, slow, oldest, real, grid-kind]
    with:
      stage: ${{ matrix.stage }}
  long:
    uses: ./.github/workflows/long.yml
  sdist-and-pure-wheel:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag is the version
        run: grep -Fx "VERSION = \"${GITHUB_REF_NAME#v}\"" praxis_version.py
      - run: pipx run build  # builds the wheel from the sdist
      - uses: actions/setup-python@v7
        with: {python-version: "3.15"}
      - run: pipx run --python python3 --spec dist/*.whl praxis-forge --version
      - uses: actions/upload-artifact@v7
        with:
          name: sdist-and-pure-wheel
          path: dist
  draft:
    needs: [tests, long, sdist-and-pure-wheel]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: sdist-and-pure-wheel
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" --draft --repo "$GITHUB_REPOSITORY" dist/*
        env:
          GH_TOKEN: ${{ github.token }}
  # The draft does not wait for these builds. Whatever succeeds is added to it.
  wheels:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
      - run: pipx run cibuildwheel --output-dir dist
        env:
          CIBW_BUILD: cp314-* cp315-*
          CIBW_SKIP: "*-musllinux_*"
          CIBW_ENVIRONMENT: PRAXIS_COMPILE=1
          CIBW_TEST_COMMAND: praxis-edge --version | grep compiled
      - uses: actions/upload-artifact@v7
        with:
          name: wheels-${{ matrix.runner }}
          path: dist
  image-and-charts:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: helm package --version "${GITHUB_REF_NAME#v}" --destination dist grid/deploy edge/deploy helm/site
      - run: make image PRAXIS_COMPILE=1
      - run: docker save praxis-grid/praxis:dev | gzip > dist/praxis-image-amd64.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: image-and-charts
          path: dist
  attach:
    needs: [draft, wheels, image-and-charts]
    if: ${{ !cancelled() && needs.draft.result == 'success' }}
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - run: gh release upload "$GITHUB_REF_NAME" --clobber --repo "$GITHUB_REPOSITORY" dist/*
        env:
          GH_TOKEN: ${{ github.token }}
