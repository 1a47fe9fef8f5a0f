name: Checks

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # A runner's disk has no room for incremental files.
  CARGO_INCREMENTAL: "0"

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    container:
      image: rust:1.95-bookworm
      # Some tests mount file systems and make network namespaces.
      options: --privileged --init
    env:
      CARGO_TARGET_DIR: /var/cache/seriatim-target
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/cache@v5
        with:
          path: ${{ env.CARGO_TARGET_DIR }}
          key: gate-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.ci/*') }}
      # The gate gets PostgreSQL 18 through it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Let root use the runner's checkout
        run: git config --global safe.directory '*'
      - run: rustup component add clippy rustfmt
      - run: .ci/run

  # The gate needs Linux.
  macos:
    runs-on: macos-15
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: cargo test --workspace --locked --no-run
      - run: cargo test --locked -p vfs -p wal -p kernels -p storage --lib
      - run: cargo test --workspace --locked --tests -- machine::tests slt::scripts_embedded_with_push_down

  rustdoc:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo doc --workspace --locked --no-deps
        env:
          RUSTDOCFLAGS: -D warnings

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: docker://rhysd/actionlint:1.7.12
