name: Set up
description: Prepares the container for .ci/run, and restores the caches.

runs:
  using: composite
  steps:
    # A hosted runner promises only 14 GB, and some checks keep several builds.
    - name: Free the disk space of unused SDKs
      if: runner.environment == 'github-hosted'
      shell: bash
      run: find /unused -mindepth 2 -delete

    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none

    - name: Set up Rust and git
      shell: bash
      run: |
        rustup component add clippy rustfmt
        git config --global --add safe.directory "$GITHUB_WORKSPACE"

    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: gate
        save-if: ${{ github.event_name == 'push' }}

    # The released program never changes, and takes minutes to build.
    - uses: actions/cache@v6
      with:
        path: target/released/*/raft
        key: released-${{ hashFiles('behavioral_tests/released/*/answers.txt') }}
