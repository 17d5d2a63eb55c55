name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      # The checks use Debian 12's packages, and install the binary on a Debian 12, whose glibc is older than the runner's.
      image: rust:1.95-bookworm
      # Tests mount file systems, create namespaces and leave orphans to reap.
      options: --privileged --init
      volumes:
        - /tmp
    env:
      CARGO_INCREMENTAL: 0 # it only costs time where nothing is built twice
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build the released versions
          persist-credentials: false

      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      - name: Set up Rust and git
        run: |
          rustup component add clippy rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"

      # The committed .ci/passed is replaced, since anyone can write it.
      - name: The gate, and the slow checks whose own files differ from the base
        if: github.event_name == 'pull_request' || github.event_name == 'push'
        env:
          BASE: ${{ github.event_name == 'push' && github.event.before || 'HEAD^' }}
        run: |
          git worktree add --detach "$RUNNER_TEMP/base" "$BASE"
          "$RUNNER_TEMP/base/.ci/fingerprints.py" >.ci/passed
          .ci/run

      - name: All checks
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run full

      - name: Chaos on a release build
        if: github.event_name == 'schedule'
        run: |
          cargo build --locked --release --bin raft
          target/debug/chaos --minutes 3 --nodes 5 --raft "$PWD/target/release/raft"
