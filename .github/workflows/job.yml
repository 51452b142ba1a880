# One command in a checkout on Debian 12. The other workflows call this one for each of their jobs.
name: job

on:
  workflow_call:
    inputs:
      name:
        description: Names the job's artifacts
        type: string
        required: true
      command:
        type: string
        required: true
      minutes:
        type: number
        default: 45
      result:
        description: A folder that is uploaded after a success
        type: string
        default: ""

permissions:
  contents: read

jobs:
  run:
    name: ${{ inputs.name }}
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      # The labs create namespaces, mounts, loop devices and cgroups.
      options: --init --privileged --cgroupns=host --volume /lib/modules:/lib/modules:ro
    defaults:
      run:
        shell: bash
    steps:
      - name: Install what the checkout and make need
        timeout-minutes: 10
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git kmod make procps
          git config --global --add safe.directory '*'
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade cases build the releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27" # its newest patch release, which go.mod does not name
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Run
        # The timeout is the step's, so that the logs are still uploaded after it.
        timeout-minutes: ${{ inputs.minutes }}
        env:
          COMMAND: ${{ inputs.command }}
        run: bash -c "$COMMAND"
      # Also after a success, because a case that passed only when it was repeated has left logs. An archive, because an
      # artifact can't contain sockets or colons.
      - name: Pack the logs
        if: ${{ !cancelled() }}
        run: |
          shopt -s nullglob
          git ls-files --others -- '*/testdata/fuzz/*' |
            tar -czf logs.tar.gz --sparse --files-from - build/*.json build/lab-logs/* build/*/lab-logs/* build/progress/* build/seed-*.txtar build/unequal-*.deb
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: logs-${{ inputs.name }}
          path: logs.tar.gz
          retention-days: 14
      - uses: actions/upload-artifact@v4
        if: inputs.result != ''
        with:
          name: ${{ inputs.name }}
          path: ${{ inputs.result }}
          if-no-files-found: error
