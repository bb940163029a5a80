#!/bin/sh
# Installs mesos-framework, a framework library for Node.js, and the Node.js 20 that it needs into a directory. usage: mesos-framework.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install Node.js 20 without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
# The library expects each chunk of a response in an event of its own, but Node.js 26 joins chunks that arrive together.
micromamba create -q -y -p "$1/env" -c conda-forge nodejs=20
npm install --prefix "$1" --no-save --no-audit --no-fund --ignore-scripts mesos-framework@0.5.3
