name: Release

on:
  push:
    tags: ['v[0-9]*']
  # A trial, which uploads nothing unless it runs on a tag.
  workflow_dispatch:

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    # The release is made from Debian's packages, and then tried on Debians that it boots.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 2g
    env:
      # These save disk in the builds of the tests.
      CARGO_INCREMENTAL: 0
      CARGO_PROFILE_DEV_DEBUG: false
      MANUAL_SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The test of an upgrade builds the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # With the target, so that no older compiler stands in.
      - run: .ci/prepare aarch64-unknown-linux-gnu
      - run: deploy/release
      - run: tests/run long release
      - run: tests/run long arm64 node
      - run: deploy/dist/draft
        if: github.ref_type == 'tag'
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs
          path: tests/out
