#!/bin/sh
# Installs a compiler and a linker for macOS into a directory. usage: macos-toolchain.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install Rust for macOS without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
# The oldest Rust that Meseta supports. Its dependencies would only add a second C compiler.
micromamba create -q -y -p "$1/rust" -c conda-forge --no-deps \
    rust=1.100 rust-std-x86_64-unknown-linux-gnu=1.100 rust-std-aarch64-apple-darwin=1.100
python3 -m venv "$1/zig"
"$1/zig/bin/pip" install --quiet ziglang==0.17.1 cargo-zigbuild==0.25.1
