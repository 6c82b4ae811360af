# Builds the binary, the wheel, the jar and the image as artifacts of the run. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/advisories

  wheel:
    needs: advisories
    strategy:
      fail-fast: false
      matrix:
        include:
          - {platform: linux-x86_64, runner: ubuntu-24.04}
          - {platform: linux-aarch64, runner: ubuntu-24.04-arm}
          - {platform: macos-x86_64, runner: macos-15-intel}
          - {platform: macos-aarch64, runner: macos-15}
    runs-on: ${{ matrix.runner }}
    env:
      BINARY: seedlog-${{ matrix.platform }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # On Linux it builds in a container with glibc 2.28, so that the binary runs on older systems.
      - uses: PyO3/maturin-action@v1
        with:
          rust-toolchain: 1.100.1
          manylinux: "2_28"
          args: --manifest-path node/Cargo.toml --release --out wheels
      - name: Test the wheel
        run: |
          python -m pip install wheels/*.whl pytest confluent-kafka
          python -m pytest node/tests/stages/packages/python/test_faults.py
      - name: Take the binary from the wheel
        run: |
          unzip -j wheels/*.whl '*/scripts/seedlog' -d binary
          cp binary/seedlog "$BINARY"
          # An artifact loses its file modes, and an archive keeps them.
          tar -czf "$BINARY.tar.gz" LICENSE -C binary seedlog
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.platform }}
          path: |
            ${{ env.BINARY }}.tar.gz
            wheels/*.whl
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: binary-${{ matrix.platform }}
          path: ${{ env.BINARY }}
          if-no-files-found: error
          retention-days: 1

  jar:
    needs: wheel
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/download-artifact@v5
        with:
          pattern: binary-*
          merge-multiple: true
          path: binaries
      - run: mvn -B -f node/java install "-Dseedlog.binaries=$PWD/binaries"
      - name: Test the jar
        run: mvn -B -f node/tests/stages/packages/java test
      - uses: actions/upload-artifact@v4
        with:
          name: release-jar
          path: node/java/target/*.jar
          if-no-files-found: error

  # Container engines on macOS run these Linux images.
  image:
    needs: advisories
    strategy:
      fail-fast: false
      matrix:
        include:
          - {platform: linux-x86_64, runner: ubuntu-24.04}
          - {platform: linux-aarch64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    env:
      ARCHIVE: seedlog-image-${{ matrix.platform }}.tar.gz
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image
        shell: bash
        run: |
          docker build -f node/deploy/Dockerfile -t seedlog .
          docker run --rm seedlog --version
          docker save seedlog | gzip >"$ARCHIVE"
      - uses: actions/upload-artifact@v4
        with:
          name: release-image-${{ matrix.platform }}
          path: ${{ env.ARCHIVE }}
          if-no-files-found: error
