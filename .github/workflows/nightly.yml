name: nightly

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "parts=$(scripts/verify.sh --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  verify:
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    env:
      CI_MINUTES: 55
      SOAK: 10m
      NAMES: 1000000
      LARGE_FLEETS: true
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the parts compat and install build earlier commits
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache-dependency-path: |
            **/go.sum
            scripts/tools.sum
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
      - if: matrix.part == 'containers'
        run: sudo apt-get update && sudo apt-get install -y busybox-static
      - if: matrix.part == 'integration' || matrix.part == 'examples'
        name: Remove the runner's MySQL, which conflicts with MariaDB
        run: sudo apt-get remove -y 'mysql-server*' 'mysql-client*'
      - run: make verify PART=${{ matrix.part }}

  flakes:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2
      - run: scripts/programs.sh servers
      - run: HOLDFAST_REDIS_SERVER=.cache/servers/redis-8.8.0/bin/redis-server make verify PART=test LONG=1
