name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  full:
    uses: ./.github/workflows/full.yml

  build:
    uses: ./.github/workflows/job.yml
    with:
      name: release
      command: make release TAG="$GITHUB_REF_NAME"
      result: build/release

  publish:
    needs: [ci, full, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "keepone ${GITHUB_REF_NAME#v}" --notes-file NOTES.md ./*.deb keepone-linux-* third-party-notices.txt* SHA256SUMS
