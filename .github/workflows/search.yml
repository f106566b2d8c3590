# Searches for faults each night, with one job for each step of `cargo xtask search --full`.
name: search

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    strategy:
      fail-fast: false
      matrix:
        step: [fresh, fuzz, seeds, planted, elections, properties, portable, threads, faults, clients]
    runs-on: ubuntu-24.04
    # The suites install Debian's packages, and make network namespaces and loop devices. Their overlay mounts need
    # a /tmp that is no overlay itself.
    container:
      image: mambaorg/micromamba:2-debian12-slim
      options: --user root --privileged --init --volume /dev:/dev --volume /tmp
    timeout-minutes: 360
    steps:
      - name: Install Git
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - name: Search
        run: cargo xtask search --full --only ${{ matrix.step }}
      - name: Keep the inputs that the fuzzers have found
        if: failure() && matrix.step == 'fuzz'
        uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: fuzz
          path: target/fuzz/artifacts
