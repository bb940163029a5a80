#!/bin/sh
# Provides ShellCheck as DIRECTORY/shellcheck, from PATH or else from conda-forge. usage: shellcheck.sh DIRECTORY
set -eu
# Debian 12 and Ubuntu 24.04 have this version.
version=0.9.0
if command -v shellcheck >/dev/null && shellcheck --version | grep -qFx "version: $version"; then
    cp "$(command -v shellcheck)" "$1/shellcheck"
elif command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1/env" -c conda-forge shellcheck=$version
    ln -s env/bin/shellcheck "$1/shellcheck"
else
    echo "cannot install ShellCheck $version without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
