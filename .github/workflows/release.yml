# docs/internals/releasing.md describes this. A tag publishes; a manual run only builds and tests.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

env:
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  build:
    strategy:
      matrix:
        include:
          # Each builds a tarball, a .deb, a manylinux wheel and an image for its own processor.
          - { name: x86_64, runner: ubuntu-24.04, step: binaries }
          - { name: aarch64, runner: ubuntu-24.04-arm, step: binaries }
          - { name: sources, runner: ubuntu-24.04, step: sources }
    name: ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container: &container
      # The image gets its shell and its libraries from this Debian. Buildah needs the privileges.
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - &checkout
        uses: actions/checkout@v7
        with:
          persist-credentials: false

      - &helm
        uses: azure/setup-helm@v5
        with:
          version: v4.2.0

      - &tools
        name: Set up the tools
        shell: bash
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends buildah busybox-static debhelper gh jq lintian python3-venv redis-tools tzdata
          rustup component add llvm-tools
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV"

      - if: github.event_name == 'push'
        run: deploy/release ready

      - run: deploy/release ${{ matrix.step }}

      - if: matrix.step == 'binaries'
        run: deploy/release pytest

      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: target/release-packages
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: *container
    environment: release
    permissions:
      contents: write
      packages: write
    steps:
      - *checkout
      - *helm
      - *tools

      - uses: actions/download-artifact@v8
        with:
          path: target/release-packages
          merge-multiple: true

      - if: github.event_name != 'push'
        run: deploy/release rehearse

      - if: github.event_name == 'push'
        name: Publish
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CRATES_IO_TOKEN }}
          TWINE_USERNAME: __token__
          TWINE_PASSWORD: ${{ secrets.PYPI_TOKEN }}
          GH_TOKEN: ${{ github.token }}
        run: |
          echo "$GH_TOKEN" | buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io
          echo "$GH_TOKEN" | helm registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io
          deploy/release publish

  # Last, and on its own: crates.io accepts only one new crate every ten minutes.
  crates:
    if: github.event_name == 'push'
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container: *container
    environment: release
    steps:
      - *checkout
      - *tools

      - env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CRATES_IO_TOKEN }}
        run: deploy/release crates
