name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    name: ${{ matrix.command }}
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        command:
          - all
          - long soak --seconds 300
          - long chaos --seconds 300
          - long storm --seconds 300
          - long simulation --count 500
          - long fuzz --seconds 60
          - long changes
          - long api
          - long registries
    # The tests install Debian's packages, and make networks and disks of their own.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 2g
    # These save disk.
    env:
      CARGO_INCREMENTAL: 0
      CARGO_PROFILE_DEV_DEBUG: false
    steps:
      - uses: actions/checkout@v7
        with:
          # Some tests build the last release.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: .ci/prepare
      - run: tests/run ${{ matrix.command }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: tests/out
