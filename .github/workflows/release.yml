name: Release

on:
  push:
    tags: ["v[0-9]*"]
  # Without a tag, the files are only built. Nothing else compiles for ARM64.
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    if: github.event_name == 'push'
    uses: ./.github/workflows/gate.yml

  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    # The runner provides rustup, Docker and dpkg-dev.
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      # The PGO profile matches only the compiler that recorded it.
      RUSTUP_TOOLCHAIN: 1.100.1
      # Ubuntu's default is zstd, which Debian 11 cannot unpack.
      DPKG_DEB_OPTIONS: -Zxz
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: ./.github/actions/toolchains
      - run: packaging/release target/release-files
      - run: packaging/check-release target/release-files
      - run: packaging/image target/release-files
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/release-files

  upload:
    if: github.event_name == 'push'
    needs: [gate, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: target/releases
      - run: packaging/upload "$GITHUB_REF_NAME" target/releases/*
        env:
          GH_TOKEN: ${{ github.token }}
