# Simulates new seeds each night. A failed seed's capsule is kept as an artifact: replay it with `.ci/chaos repro CAPSULE`.
name: sweep

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sweep:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {swarm: one-broker, options: ""}
          - {swarm: cluster, options: --cluster}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: rust:1.100.1-bookworm
    env:
      SEEDLOG_SWEEP: "1"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Each run has its own million seeds, and a repeat of the run has the same ones.
      - run: .ci/chaos sweep --seeds 2000 --from "${GITHUB_RUN_NUMBER}000000" ${{ matrix.options }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: capsules-${{ matrix.swarm }}
          path: target/chaos
