name: Prepare
description: Install the tools that .ci/run needs in the Go image, and restore Go's caches.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
          bzip2 default-jdk-headless iproute2 maven nodejs npm python3-pip python3-venv xz-utils zstd
    - uses: actions/cache@v4
      with:
        path: |
          /go/pkg/mod
          ~/.cache/go-build
        key: go-${{ github.job }}-${{ hashFiles('go.sum') }}
        restore-keys: go-
