name: Wheel

on:
  push:
    branches: [main]
    tags: ["*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: wheel-${{ github.ref }}
  cancel-in-progress: true

jobs:
  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      # The wheel needs the glibc that it was linked with, and Debian 12's is older than the runner's.
      image: rust:1.95-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Build
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends python3-venv
          python3 -m venv /tmp/venv
          /tmp/venv/bin/pip wheel --no-deps --wheel-dir /tmp/dist ./raft/python

      - name: Test the installed wheel
        working-directory: /tmp
        run: |
          venv/bin/pip install -c "$GITHUB_WORKSPACE/raft/python/pinned.txt" pytest dist/*.whl
          venv/bin/pytest -q "$GITHUB_WORKSPACE/raft/python/tests"

      - uses: actions/upload-artifact@v4
        with:
          name: wheel
          path: /tmp/dist/*.whl
          if-no-files-found: error
