# Builds the files of a release for a tag such as v0.3.1, and attaches them to the workflow's run. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  version:
    runs-on: ubuntu-24.04
    outputs:
      number: ${{ steps.check.outputs.number }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: check
        name: Check that the tag is the version of the sources
        run: |
          grep -F "<Version>${GITHUB_REF_NAME#v}</Version>" Directory.Build.props
          echo "number=${GITHUB_REF_NAME#v}" >>"$GITHUB_OUTPUT"

  wheel-and-archive:
    needs: [test, version]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-dotnet@v5
        with:
          global-json-file: global.json
      - uses: actions/setup-python@v6
        with:
          python-version: "3.12"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: deploy/release/pack
      - name: Run the example notebook with the wheel
        run: WHEEL=$(echo artifacts/release/*.whl) tests/wheel/run 2.10 newest
      - uses: actions/upload-artifact@v4
        with:
          name: wheel-and-archive
          path: artifacts/release
          if-no-files-found: error

  image:
    needs: [test, version]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      matrix:
        include:
          - {torch: cpu, name: divco-cluster}
          - {torch: cuda-conda, name: divco-cluster-cuda}
    env:
      TORCH: ${{ matrix.torch }}
      IMAGE: ${{ matrix.name }}:${{ needs.version.outputs.number }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Make room for CUDA's libraries
        if: matrix.torch != 'cpu'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /opt/hostedtoolcache
      - run: docker build -f deploy/docker/Dockerfile --build-arg "COMMIT=$GITHUB_SHA" --build-arg "TORCH_BACKEND=$TORCH" -t "$IMAGE" .
      - run: docker run --rm --entrypoint divco "$IMAGE" devices --here
      - run: docker save "$IMAGE" | gzip >"${IMAGE/:/-}.tar.gz"
        shell: bash
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.torch }}
          path: "*.tar.gz"
          compression-level: 0
          if-no-files-found: error

  chart:
    needs: [test, version]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: helm package deploy/kubernetes/chart
      - uses: actions/upload-artifact@v4
        with:
          name: chart
          path: divco-*.tgz
          if-no-files-found: error
