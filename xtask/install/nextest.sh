#!/bin/sh
# Provides cargo-nextest as DIRECTORY/bin/cargo-nextest. Compiling it takes ten minutes, so that is the last resort. usage: nextest.sh DIRECTORY
set -eu
version=0.9.132
mkdir "$1/bin"
if command -v cargo-nextest >/dev/null; then
    cp "$(command -v cargo-nextest)" "$1/bin/"
elif command -v micromamba >/dev/null && micromamba create -q -y -p "$1/env" -c conda-forge cargo-nextest=$version; then
    ln -s ../env/bin/cargo-nextest "$1/bin/"
else
    cargo install --locked --root "$1" cargo-nextest@$version
fi
