name: ci

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0" # the whole suite, each Sunday
  workflow_dispatch: # the same by hand

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }} # a push does not cancel the weekly run
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # GitHub stops a job after six hours, so each piece of make test-others is a job of its own.
        suite: ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '["ci", "parts", "namespaces", "vm"]' || '["ci"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.suite == 'ci' && 90 || 355 }}
    container:
      image: debian:12
      # The labs create namespaces, mounts, loop devices and cgroups.
      options: --privileged --cgroupns=host --volume /lib/modules:/lib/modules:ro
    defaults:
      run:
        shell: bash
    steps:
      - name: Install what the checkout and make need
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git kmod make procps
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build the released commits
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - name: Trust the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Test
        if: matrix.suite == 'ci'
        run: .ci/run
      - name: Test what make test leaves out
        if: matrix.suite != 'ci'
        run: make test-others MINUTES=0 ONLY=${{ matrix.suite }}
