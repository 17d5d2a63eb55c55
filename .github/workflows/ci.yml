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
  # GitHub keeps only one waiting run in a group, so each push needs a group of its own.
  group: ${{ github.event_name }}-${{ github.event_name == 'push' && github.sha || github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    name: ${{ matrix.checks }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { cache: lints, checks: format markdown scripts licences book lints }
          - { cache: tests, checks: tests simulator }
          - { cache: tests, checks: slow_tests }
          - { cache: tests, checks: shapes_sample comparison upgrades operator deploys }
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: &container
      # The checks use Debian 12's packages, and install the binary on a Debian 12, whose glibc is older than the runner's.
      image: rust:1.100-bookworm
      # Tests mount file systems, create namespaces and leave orphans to reap.
      # Some keep clusters in /dev/shm, which has 64 MiB by default.
      # In a private cgroup namespace, the top cgroup holds the job's processes, so Podman could not limit memory below it.
      options: --privileged --init --shm-size=4g --cgroupns=host
      volumes:
        - /tmp
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      - &checkout
        uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build the released versions
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.cache }}
      - run: .ci/run ${{ matrix.checks }}

  slow:
    name: ${{ matrix.checks }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        checks:
          - advisories macos rustdoc fuzz
          - worlds seeds other_packages crosscheck
          - embedded releases programs newer
          - shapes
          - browser learn
          - faults soak mixed sharding instructions
          - deploy
          - defects
          - portable examples features languages wheel
          - platforms
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: *container
    steps:
      - *checkout
      - uses: ./.github/actions/setup
        with:
          cache: tests
      - run: .ci/run ${{ matrix.checks }}

  new-seeds:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: *container
    steps:
      - *checkout
      - uses: ./.github/actions/setup
        with:
          cache: tests

      - name: Chaos on a release build
        run: |
          cargo test --locked --no-run
          cargo build --locked --release --bin raft
          target/debug/chaos --minutes 3 --nodes 5 --raft "$PWD/target/release/raft"

      # Each night has seeds of its own.
      - name: An hour of the random operator
        shell: bash
        run: |
          source .ci/helpers.sh
          released=
          find_released "$(newest_release)"
          target/debug/random_operator --raft target/release/raft --release "$released/$(newest_release)/raft" \
            --seeds "${GITHUB_RUN_NUMBER}0000..${GITHUB_RUN_NUMBER}9999" --minutes 60 --jobs 6

  # To publish the book, set the repository's variable PUBLISH_BOOK to true, and the source of its Pages to GitHub Actions.
  book:
    if: github.event_name == 'push' && vars.PUBLISH_BOOK == 'true'
    needs: gate
    concurrency: pages
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.publish.outputs.page_url }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      - name: The book, with the page that teaches Raft
        run: |
          rustup toolchain install 1.100 --profile minimal --target wasm32-unknown-unknown
          RUSTUP_TOOLCHAIN=1.100 docs/book

      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book/html

      - id: publish
        uses: actions/deploy-pages@v4
