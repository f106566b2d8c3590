# For a tag such as v0.1.0: builds for Linux on x86-64 and Arm and for macOS, and drafts a GitHub release of all.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install BusyBox
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update
          sudo apt-get install --yes busybox-static
      - name: Install Rust
        run: |
          rustup toolchain install 1.95 --profile minimal
          rustup default 1.95
      - name: Build
        run: cargo xtask release --out target/files
      - name: Start the wheel's binary
        working-directory: target/files
        run: |
          python3 -m venv "$RUNNER_TEMP/python"
          "$RUNNER_TEMP/python/bin/pip" install ./chronik-*.whl
          "$RUNNER_TEMP/python/bin/chronik" dev -- "$RUNNER_TEMP/python/bin/chronik" topic create orders
      - name: Start the image
        if: runner.os == 'Linux'
        working-directory: target/files
        run: |
          docker load --input chronik-image-*.tar
          docker compose --file docker-compose.cluster.yml up --wait
          curl --fail --silent --show-error --output /dev/null http://localhost:9404/
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.runner }}
          path: target/files
          compression-level: 0

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          path: built
      - name: Merge the folders
        run: |
          mkdir files
          for folder in built/*; do cp "$folder"/* files; done
          sort --unique built/*/SHA256SUMS > files/SHA256SUMS
          cd files && sha256sum --check SHA256SUMS
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." files/*
