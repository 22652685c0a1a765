name: Gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The tests install Debian's packages, and make networks and disks of their own.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/cache@v6
        with:
          path: ~/.cache/headwater
          key: gate-${{ hashFiles('Cargo.lock', 'tests/door/install.sh') }}
          restore-keys: gate-
      - run: .ci/prepare
      - run: .ci/run
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs
          path: tests/out
