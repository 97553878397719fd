# Tests that take too long for every change: every scenario as often as its measurements need,
# four scenarios on the oldest supported Kubernetes, the CRD on every supported version,
# 10,000 simulated runs and 2,000 fault pairs. A release also requires them.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  oldest-kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/sandbox
      - run: sudo env "PATH=$PATH" "HOME=$HOME" cargo sandbox up --kubernetes 1.29
      - run: sudo env "PATH=$PATH" "HOME=$HOME" cargo sandbox test create scale_shards resize drain
      - run: sudo env "PATH=$PATH" "HOME=$HOME" cargo sandbox crd
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: ./.github/actions/sandbox
      # Two sandboxes share the runner's four cores, since one takes over five hours and a job may take six.
      # Separate jobs would weaken `permissions`, which audits the requests of all other scenarios.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" cargo sandbox test --suite full --jobs 2 2>&1 | tee "$RUNNER_TEMP/log"
        shell: bash
      - name: Check that no scenario was skipped
        run: |
          ! grep --extended-regexp 'scenario \w+ skipped' "$RUNNER_TEMP/log"
  simulation:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: sudo apt-get update && sudo apt-get install --yes just
      # The run number selects new seeds every night.
      - run: FIRST=$((GITHUB_RUN_NUMBER * 10000)) just simulate 10000
      - run: SEED=$GITHUB_RUN_NUMBER just fault-search 2000
