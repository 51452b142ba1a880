name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: check, command: ".ci/run check bindings" }
          - { name: simulator, command: ".ci/run sim wording" }
          - { name: drivers, command: ".ci/run drivers" }
          - { name: lab, command: ".ci/run lab" }
          - { name: vm, command: ".ci/run vm" }
          - { name: demo, command: "make demo" }
          - { name: workflows, command: "make actionlint" }
    uses: ./.github/workflows/job.yml
    with:
      name: ${{ matrix.name }}
      command: ${{ matrix.command }}
