#!/usr/bin/env bash
# macos.sh TOOLS: compiles and links the client for macOS on Linux, with the tools of xtask/install/macos-toolchain.sh.
set -euo pipefail
tools=$(realpath "$1")
cd "$(dirname "$0")/../.."
# The variables of a calling cargo would select its compiler.
env -i HOME="$HOME" CARGO_HOME="${CARGO_HOME:-$HOME/.cargo}" PATH="$tools/rust/bin:$tools/zig/bin:$PATH" \
    cargo zigbuild --locked --package meseta --target aarch64-apple-darwin --target-dir "$tools/target"
