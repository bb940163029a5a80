#!/bin/sh
# Installs Docker Compose from conda-forge into a directory. usage: compose.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install Docker Compose without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
micromamba create -q -y -p "$1/env" -c conda-forge docker-compose=5.5
