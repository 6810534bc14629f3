name: Full

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-latest
    outputs:
      list: ${{ steps.list.outputs.list }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: echo "list=$(make -s list-full | jq -cR 'split(" ")')" >>"$GITHUB_OUTPUT"

  # Each part of `make full` gets its own machine, because some of them measure time.
  full:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.list) }}
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # the tests of full disks mount a tmpfs
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the downgrade tests build earlier releases
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - if: matrix.part == 'full-kubernetes' || matrix.part == 'full-s3' || matrix.part == 'full-debezium'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make "$PART"
        env:
          PART: ${{ matrix.part }}
