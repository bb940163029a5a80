# The checks of .ci/run, as far as GitHub's machines can run them, and all system tests every night and before a release.
# docs/internals/releases.md says what has been tried.
name: Checks

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # Newer versions of clippy have more lints. release.yml uses the same version.
  RUSTUP_TOOLCHAIN: 1.100.1
  # The disks of the machines are small.
  CARGO_INCREMENTAL: 0

jobs:
  lints:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: docker://rhysd/actionlint:1.7.12
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: cargo fmt --all --check
      - run: cargo xtask lint
      - run: cargo clippy --locked --workspace --all-targets --all-features -- -D warnings

  tests:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Allow user namespaces, which Ubuntu restricts
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: cargo test --locked --workspace

  macos-client:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo run --locked -- help

  # These tests need root on Debian with both versions of cgroups, which GitHub does not offer. Set the variable
  # SYSTEM_TEST_RUNNER of the repository to the label of such a machine.
  system-tests:
    if: vars.SYSTEM_TEST_RUNNER != '' && github.event_name != 'pull_request'
    runs-on: ${{ vars.SYSTEM_TEST_RUNNER }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
      - name: Run all system tests, of which .ci/run has only the core
        if: ${{ !cancelled() && (github.event_name != 'push' || github.ref_type == 'tag') }}
        run: sudo --preserve-env env "PATH=$PATH" cargo xtask system-tests
