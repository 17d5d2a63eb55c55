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
        uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build the released versions
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: .ci/run

  list:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      checks: ${{ steps.list.outputs.checks }}
    steps:
      - *checkout
      - id: list
        run: echo "checks=$(.ci/run list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  night:
    name: ${{ matrix.check }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.list.outputs.checks) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: *container
    steps:
      - *checkout
      - uses: ./.github/actions/setup
      - run: .ci/run night ${{ matrix.check }}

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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false

      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none

      - name: The book, with the page that teaches Raft
        run: |
          rustup toolchain install 1.100 --profile minimal --target wasm32-unknown-unknown
          RUSTUP_TOOLCHAIN=1.100 docs/book

      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/book/html

      - id: publish
        uses: actions/deploy-pages@v5
