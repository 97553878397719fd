# Publishes a tag such as v1.2.3: a signed image for two architectures with its provenance, and a
# release with the manifests, the charts, the plugin and the bills of materials. The signature needs
# no long-lived key: it is bound to the identity of this workflow.
#
# A manual run is a rehearsal. It uploads the same files as workflow artifacts, and skips the tests
# and `publish`, the only job with write permissions.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:
permissions:
  contents: read
# If a tag is moved, the run for its previous commit must not publish.
concurrency:
  group: release-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  prepare:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      image: ${{ steps.names.outputs.image }}
      version: ${{ steps.names.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: names
        run: |
          # A rehearsal uses the tag that this commit would get.
          if [[ "$GITHUB_EVENT_NAME" != push ]]; then
            GITHUB_REF_NAME="$(tools/release/tag)"
          fi
          repository="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          tools/release/notes "$GITHUB_REF_NAME" "$repository" > notes.md
          # The name of a repository may have capitals, and that of an image may not.
          echo "image=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
          echo "version=${GITHUB_REF_NAME#v}" >> "$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md
  ci:
    if: github.event_name == 'push'
    needs: prepare
    uses: ./.github/workflows/ci.yaml
  kind:
    if: github.event_name == 'push'
    needs: prepare
    uses: ./.github/workflows/kind.yaml
  nightly:
    if: github.event_name == 'push'
    needs: prepare
    uses: ./.github/workflows/nightly.yml
  # Each architecture has a runner of its own, since an emulated compiler takes hours.
  image:
    needs: prepare
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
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
      - uses: docker/build-push-action@v7
        env:
          DOCKER_BUILD_RECORD_UPLOAD: "false"
        with:
          context: .
          outputs: type=oci,dest=${{ runner.temp }}/${{ matrix.arch }}.tar
          # The tag names the subject of the provenance.
          tags: ${{ needs.prepare.outputs.image }}:${{ needs.prepare.outputs.version }}-${{ matrix.arch }}
          labels: |
            org.opencontainers.image.source=${{ github.server_url }}/${{ github.repository }}
            org.opencontainers.image.version=${{ needs.prepare.outputs.version }}
          provenance: mode=max
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.arch }}
          path: ${{ runner.temp }}/${{ matrix.arch }}.tar
  plugin:
    needs: prepare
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
  files:
    needs: [prepare, image, plugin]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    outputs:
      digest: ${{ steps.image.outputs.digest }}
    env:
      IMAGE: ${{ needs.prepare.outputs.image }}
      VERSION: ${{ needs.prepare.outputs.version }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: image-*
          merge-multiple: true
          path: archives
      - uses: actions/download-artifact@v8
        with:
          pattern: plugin-*
          merge-multiple: true
          path: dist
      # The manifests pin the image by digest, so it is computed here, before anything is pushed.
      - id: image
        run: |
          digest="$(tools/release/combine-images "$VERSION" image archives/{amd64,arm64}.tar)"
          echo "digest=$digest" >> "$GITHUB_OUTPUT"
          # Reads and verifies every blob, as the push will.
          skopeo copy --all --preserve-digests "oci:image:$VERSION" "dir:$RUNNER_TEMP/copy"
      # One bill of materials is written beside each Cargo.toml.
      - run: |
          rustup toolchain install
          cargo install --locked cargo-cyclonedx@0.5.10
          cargo cyclonedx --format json --spec-version 1.5 --target all
          mv valkey-cluster-operator.cdx.json dist/sbom.cdx.json
          mv cli/kubectl-valkey.cdx.json dist
      - run: tools/release/files "v$VERSION" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$IMAGE:$VERSION@$DIGEST" dist
        env:
          DIGEST: ${{ steps.image.outputs.digest }}
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: image
      - uses: actions/upload-artifact@v7
        with:
          name: files
          path: dist
  publish:
    if: github.event_name == 'push'
    needs: [prepare, ci, kind, nightly, files]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    env:
      IMAGE: ${{ needs.prepare.outputs.image }}
      VERSION: ${{ needs.prepare.outputs.version }}
      DIGEST: ${{ needs.files.outputs.digest }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: image
          path: image
      - uses: actions/download-artifact@v8
        with:
          name: files
          path: dist
      - uses: actions/download-artifact@v8
        with:
          name: notes
      # cosign 2 finds no signature of cosign 3, while cosign 3 verifies both.
      - uses: sigstore/cosign-installer@v4.1.2
        with:
          cosign-release: v2.6.3
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - run: tools/release/push-image image "$IMAGE" "$VERSION" "$DIGEST"
      - uses: actions/attest-build-provenance@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ env.DIGEST }}
          push-to-registry: true
      - run: cosign sign --yes "$IMAGE@$DIGEST"
      # The release comes last, so that it never refers to an image that users cannot pull.
      - run: tools/release/check-pull "$IMAGE@$DIGEST"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}
