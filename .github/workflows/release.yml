# A tag such as v0.2.0 publishes a release. A manual start builds the same files, but publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  checks:
    uses: ./.github/workflows/checks.yml

  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          # The wheel and the crates are the same on all platforms, so only the first one builds them.
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: linux-aarch64, runner: ubuntu-24.04-arm, parts: archive deb rpm image symbols dependencies }
          - { platform: macos-aarch64, runner: macos-15, parts: archive dependencies }
          - { platform: macos-x86_64, runner: macos-15-intel, parts: archive dependencies }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the tools for packages
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends busybox-static rpm
      - uses: actions/setup-python@v6
        if: runner.os == 'Linux'
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
        if: runner.os == 'Linux'
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - name: Compare the tag with the version
        if: github.event_name == 'push'
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          ls "integration/formats/releases/${GITHUB_REF_NAME#v}.json"
      - run: SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) cargo xtask dist ${{ matrix.parts }}
      - run: sh target/dist/install.sh --prefix /tmp/installed
      - name: Run a task with the installed program
        if: runner.os == 'Linux'
        run: /tmp/installed/bin/meseta local --run 'echo hello'
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.platform }}
          path: |
            target/dist/meseta*
            target/dist/*.crate
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [checks, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: dist
          merge-multiple: true
      - run: packaging/finish.sh dist "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - name: Sign a statement of where the files were built
        if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          home=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY
          cat >notes.md <<END
          Install this release:

              curl -fsSL $home/releases/download/$GITHUB_REF_NAME/install.sh | sh

          See [what has changed]($home/blob/$GITHUB_REF_NAME/CHANGELOG.md) and [other ways to install]($home/blob/$GITHUB_REF_NAME/docs/start/install.md).
          END
          flags=(--verify-tag --title "Meseta ${GITHUB_REF_NAME#v}" --notes-file notes.md)
          if [[ $GITHUB_REF_NAME = *-* ]]; then flags+=(--prerelease); fi
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" dist/*
