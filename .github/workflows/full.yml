# What CI leaves out. It runs each Sunday, and before a release is published.
name: full

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: other-parts, command: "make test-others MINUTES=0 ONLY=parts" }
          - { name: other-namespaces, command: "make test-others MINUTES=0 ONLY=namespaces" }
          - { name: other-vm, command: "make test-others MINUTES=0 ONLY=vm" }
          - { name: trixie, command: "make test RELEASE=trixie" }
          - { name: package, command: "make test-deb" }
          - { name: mutants, command: "make mutants" }
          - { name: fuzz, command: "make fuzz" }
          - { name: vulnerabilities, command: "make vulncheck" }
    uses: ./.github/workflows/job.yml
    with:
      name: ${{ matrix.name }}
      command: ${{ matrix.command }}
      minutes: 340 # GitHub stops a job after six hours

  # New random samples find something sooner or later, so they don't hold up a release.
  explore:
    if: github.ref_type != 'tag'
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: sampled-mutants, command: "make mutants SAMPLE=60 SEED=0" }
          - { name: new-seeds, command: "make sim SEEDS=2000 SEED=0" }
    uses: ./.github/workflows/job.yml
    with:
      name: ${{ matrix.name }}
      command: ${{ matrix.command }}
      minutes: 240
