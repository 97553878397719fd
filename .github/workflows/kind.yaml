# Tests the path that users take: the Dockerfile, kind, the Helm chart and the official Valkey image.
name: kind
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: docker build --tag localhost/valkey-cluster-operator:dev .
      - name: Build the write checker
        run: |
          cargo build --locked --package e2e --bin ledger
          install -D "target/$(rustc --print host-tuple)/debug/ledger" "$RUNNER_TEMP/ledger/ledger"
          printf 'FROM scratch\nCOPY ledger /\nUSER 65532\nENTRYPOINT ["/ledger"]\n' |
            docker build --tag localhost/valkey-ledger:dev --file - "$RUNNER_TEMP/ledger"
      - name: Start kind
        run: |
          kind create cluster --wait 5m --config - <<EOF
          kind: Cluster
          apiVersion: kind.x-k8s.io/v1alpha4
          nodes: [{role: control-plane}, {role: worker}, {role: worker}, {role: worker}]
          EOF
          kind load docker-image localhost/valkey-cluster-operator:dev localhost/valkey-ledger:dev
      - run: >-
          helm install valkey-cluster-operator manifests/charts/valkey-cluster-operator
          --kube-context kind-kind --namespace valkey-operator-system --create-namespace --wait
      - run: DRAIN_WORKERS=yes cargo sandbox test --context kind-kind create drain
