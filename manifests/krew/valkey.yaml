# Release template: VERSION, BASE (the download URL) and the checksums are filled in.
# To try an archive: kubectl krew install --manifest=valkey.yaml --archive=kubectl-valkey-linux-amd64.tar.gz
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: valkey
spec:
  version: VERSION
  homepage: https://valkey.io
  shortDescription: Inspect and operate Valkey clusters
  description: |
    Shows what a ValkeyCluster is doing, what it is waiting for, and how to fix problems.
    Previews the impact of a change, runs planned failovers, opens valkey-cli,
    and counts lost writes during maintenance.
  caveats: |
    Requires valkey-cluster-operator in the cluster.
    To set up shell completion, run: kubectl valkey completion
  platforms:
  - selector:
      matchLabels: {os: linux, arch: amd64}
    uri: BASE/kubectl-valkey-linux-amd64.tar.gz
    sha256: SHA256_LINUX_AMD64
    bin: kubectl-valkey
  - selector:
      matchLabels: {os: linux, arch: arm64}
    uri: BASE/kubectl-valkey-linux-arm64.tar.gz
    sha256: SHA256_LINUX_ARM64
    bin: kubectl-valkey
  - selector:
      matchLabels: {os: darwin, arch: amd64}
    uri: BASE/kubectl-valkey-darwin-amd64.tar.gz
    sha256: SHA256_DARWIN_AMD64
    bin: kubectl-valkey
  - selector:
      matchLabels: {os: darwin, arch: arm64}
    uri: BASE/kubectl-valkey-darwin-arm64.tar.gz
    sha256: SHA256_DARWIN_ARM64
    bin: kubectl-valkey
