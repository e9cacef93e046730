# The checks are the scripts in .ci, which docs/contributing.md describes.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        # the long run and the release checks run weekly, and on request
        script: ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request') && '["run"]' || '["long", "release"]') }}
    runs-on: ubuntu-latest
    # The scripts install Debian's packages as root. The tests need an init process that reaps killed servers.
    container:
      image: rust:1.100-bookworm
      options: --init
    # GitHub's maximum, because the long run and the release checks each take hours on two cores
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # .ci/release builds the earlier releases
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      # the checkout belongs to the runner's user, and the container runs as root
      - run: git config --global --add safe.directory '*'
      - run: rustup component add clippy rustfmt
      - run: .ci/${{ matrix.script }}

  in-memory:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo portable --locked
      - if: runner.os == 'macOS'
        run: cargo build --locked --package troupe-demo
