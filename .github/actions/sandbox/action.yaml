name: sandbox
description: Installs what the sandbox needs and cannot install itself.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    # With it, Kubernetes is downloaded instead of compiled.
    - uses: mamba-org/setup-micromamba@v3
    - run: rustup toolchain install
      shell: bash
