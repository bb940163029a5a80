#!/usr/bin/env bash
# build-crates.sh OUTPUT_DIRECTORY PROGRAM: packs the crates of libactor as crates.io takes them, and prints their paths.
set -euo pipefail
. "$(dirname "$0")/common.sh"

cd "$packaging/.."
# tests/release.sh compiles the packed sources.
cargo package --quiet --locked --allow-dirty --no-verify --target-dir="$work" -p libactor-codec -p libactor-macros -p libactor
for crate in "$work"/package/*.crate; do
    mv "$crate" "$output"
    echo "$output/${crate##*/}"
done
