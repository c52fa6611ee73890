name: Test

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
  # Once a week, and by hand, the workflow also runs the long tests.
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    # The long tests take hours, which a private repository would pay for.
    if: github.event_name != 'schedule' || !github.event.repository.private
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        # Six machines share the long tests.
        part: ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '[1, 2, 3, 4, 5, 6]' || '[1]') }}
    # .ci/run installs Debian's packages. Some tests create network namespaces, and others leave orphans for init.
    container:
      image: mcr.microsoft.com/devcontainers/base:bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-dotnet@v5
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: github.event_name != 'schedule' && github.event_name != 'workflow_dispatch'
        run: .ci/run
        timeout-minutes: 90
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --release --part ${{ matrix.part }}/6
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-results-${{ matrix.part }}
          path: artifacts/tests
