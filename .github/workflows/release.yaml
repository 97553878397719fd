# Publishes a tag such as v1.2.3: a signed image for two architectures with its provenance, and a
# release with the manifests, the charts, the plugin and the bills of materials. The signature needs
# no long-lived key: it is bound to the identity of this workflow.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
jobs:
  names:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      image: ${{ steps.names.outputs.image }}
      version: ${{ steps.names.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: tools/release/notes "$GITHUB_REF_NAME"
      # The name of a repository may have capitals, and that of an image may not.
      - id: names
        run: |
          echo "image=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
          echo "version=${GITHUB_REF_NAME#v}" >> "$GITHUB_OUTPUT"
  # Each architecture has a runner of its own, since an emulated compiler takes hours.
  image:
    needs: names
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: docker/setup-buildx-action@v4
      # Two builds without a shared cache must give identical programs.
      - run: |
          for n in 1 2; do
            docker buildx prune --all --force
            docker buildx build --output "type=local,dest=$RUNNER_TEMP/$n" .
          done
          cmp "$RUNNER_TEMP"/{1,2}/valkey-cluster-operator
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - uses: docker/build-push-action@v7
        env:
          DOCKER_BUILD_RECORD_UPLOAD: "false"
        with:
          context: .
          push: true
          tags: ${{ needs.names.outputs.image }}:${{ needs.names.outputs.version }}-${{ matrix.arch }}
          labels: |
            org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
            org.opencontainers.image.version=${{ needs.names.outputs.version }}
          provenance: mode=max
  plugin:
    needs: names
    strategy:
      matrix:
        include:
          - {platform: linux-amd64, target: x86_64-unknown-linux-musl, runner: ubuntu-24.04}
          - {platform: linux-arm64, target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm}
          - {platform: darwin-amd64, target: x86_64-apple-darwin, runner: macos-15}
          - {platform: darwin-arm64, target: aarch64-apple-darwin, runner: macos-15}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - if: runner.os == 'Linux'
        run: |
          sudo apt-get update
          sudo apt-get install --yes musl-tools
          echo "CC_${TARGET//-/_}=musl-gcc" >> "$GITHUB_ENV"
        env:
          TARGET: ${{ matrix.target }}
      - run: rustup toolchain install
      - run: tools/release/plugin ${{ matrix.target }} ${{ matrix.platform }} dist
      - uses: actions/upload-artifact@v7
        with:
          name: plugin-${{ matrix.platform }}
          path: dist
  publish:
    needs: [names, image, plugin]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    env:
      IMAGE: ${{ needs.names.outputs.image }}
      VERSION: ${{ needs.names.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: plugin-*
          merge-multiple: true
          path: dist
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - id: image
        run: |
          docker buildx imagetools create --tag "$IMAGE:$VERSION" --tag "$IMAGE:v$VERSION" "$IMAGE:$VERSION"-{amd64,arm64}
          digest="$(docker buildx imagetools inspect "$IMAGE:$VERSION" --format '{{json .Manifest}}' | jq --raw-output .digest)"
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      # cosign 2 finds no signature of cosign 3, while cosign 3 verifies both.
      - uses: sigstore/cosign-installer@v4.1.2
        with:
          cosign-release: v2.6.3
      - run: cosign sign --yes "$IMAGE@$DIGEST"
        env:
          DIGEST: ${{ steps.image.outputs.digest }}
      # One bill of materials is written beside each Cargo.toml.
      - run: |
          rustup toolchain install
          cargo install --locked cargo-cyclonedx@0.5.10
          cargo cyclonedx --format json --spec-version 1.5 --target all
          mv valkey-cluster-operator.cdx.json dist/sbom.cdx.json
          mv cli/kubectl-valkey.cdx.json dist
      - run: |
          repository="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          tools/release/files "$GITHUB_REF_NAME" "$repository" "$IMAGE:$VERSION@$DIGEST" dist
          tools/release/notes "$GITHUB_REF_NAME" "$repository" > notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md dist/*
        env:
          DIGEST: ${{ steps.image.outputs.digest }}
          GH_TOKEN: ${{ github.token }}
