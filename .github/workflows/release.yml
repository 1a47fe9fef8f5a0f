# Builds the files of a release. For a tag such as v0.6.0, it attaches them to a draft, which a maintainer publishes.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      # The binary must not need a newer C library than the image's base has.
      image: rust:1.95-bookworm
      # The image is built and started inside this container.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --global safe.directory '*'
      - run: .ci/install containers
      - run: coordinator/cli/package/build.sh
      - run: coordinator/cli/package/check.sh
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/package
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: coordinator/cli/package/build.sh
      - uses: actions/upload-artifact@v6
        with:
          name: macos
          path: target/package
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: builds
      - name: Collect the files, which must have the tag's version
        run: |
          mkdir release
          mv builds/*/"seriatim-${GITHUB_REF_NAME#v}-"* release
          cat builds/*/SHA256SUMS >release/SHA256SUMS
          cd release
          sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "CHANGELOG.md lists the changes." release/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
