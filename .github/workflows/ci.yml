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
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 260
    container:
      # The checks use Debian 12's packages, and install the binary on a Debian 12, whose glibc is older than the runner's.
      image: rust:1.95-bookworm
      # Tests mount file systems, create namespaces and leave orphans to reap.
      # Some keep clusters in /dev/shm, which has 64 MiB by default.
      # In a private cgroup namespace, the top cgroup holds the job's processes, so Podman could not limit memory below it.
      options: --privileged --init --shm-size=4g --cgroupns=host
      volumes:
        - /tmp
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    env:
      CARGO_INCREMENTAL: 0 # it only costs time where nothing is built twice
    steps:
      # A hosted runner promises only 14 GB, and the checks keep several builds.
      - name: Free the disk space of unused SDKs
        if: runner.environment == 'github-hosted'
        run: find /unused -mindepth 2 -delete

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

      # The released versions never change, and each takes minutes to build.
      - uses: actions/cache@v5
        with:
          path: target/released/*/raft
          key: released-${{ hashFiles('behavioral_tests/released/*/answers.txt') }}-${{ github.event_name }}

      - uses: actions/cache@v5
        with:
          path: /usr/local/cargo/registry/cache
          key: crates-${{ hashFiles('**/Cargo.lock') }}
          restore-keys: crates-

      # The committed .ci/passed is replaced, since anyone can write it.
      - name: The gate, and the slow checks whose own files differ from the base
        if: github.event_name == 'pull_request' || github.event_name == 'push'
        env:
          BASE: ${{ github.event_name == 'push' && github.event.before || 'HEAD^' }}
        run: |
          # The first push of a branch has no base, and that of a forced push may be gone. All checks are then due.
          if git cat-file -e "$BASE:.ci/fingerprints.py" 2>/dev/null; then
            git worktree add --detach "$RUNNER_TEMP/base" "$BASE"
            "$RUNNER_TEMP/base/.ci/fingerprints.py" >.ci/passed
          else
            : >.ci/passed
          fi
          .ci/run

      - name: All checks
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run full

      - name: Chaos on a release build
        if: github.event_name == 'schedule'
        run: |
          cargo build --locked --release --bin raft
          target/debug/chaos --minutes 3 --nodes 5 --raft "$PWD/target/release/raft"

      # Each night has seeds of its own.
      - name: An hour of the random operator
        if: github.event_name == 'schedule'
        shell: bash
        run: |
          source .ci/helpers.sh
          released=
          find_released "$(newest_release)"
          target/debug/random_operator --raft target/release/raft --release "$released/$(newest_release)/raft" \
            --seeds "${GITHUB_RUN_NUMBER}0000..${GITHUB_RUN_NUMBER}9999" --minutes 60 --jobs 6

      - name: Disk usage
        if: always()
        run: df -h . /tmp

  # To publish the book, set the repository's variable PUBLISH_BOOK to true, and the source of its Pages to GitHub Actions.
  book:
    if: github.event_name == 'push' && vars.PUBLISH_BOOK == 'true'
    needs: check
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
          rustup toolchain install 1.95 --profile minimal --target wasm32-unknown-unknown
          RUSTUP_TOOLCHAIN=1.95 docs/book

      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book/html

      - id: publish
        uses: actions/deploy-pages@v4
