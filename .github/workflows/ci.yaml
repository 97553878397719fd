# Runs `cargo ci`, the same command as on a developer's machine. The Kubernetes of the sandbox, with
# several workers, runs on the runner itself.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
# A release calls this workflow on its tag, so a push to main does not cancel that run.
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo fmt --all --check
      - run: cargo clippy --workspace --all-targets --locked -- --deny warnings
      - run: cargo install --locked cargo-deny
      - run: cargo deny --locked check advisories bans licenses sources
  plugin:
    strategy:
      matrix:
        runner: [macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo check --locked --package kubectl-valkey
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # The upgrade of the operator is tested from an earlier commit.
          fetch-depth: 0
      - uses: ./.github/actions/sandbox
      # sudo has a PATH of its own, without cargo.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" ./.ci/run
