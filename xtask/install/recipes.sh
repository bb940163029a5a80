#!/bin/sh
# Installs Spark 4, Ray, Dask and OpenSearch for examples/recipes/ into a directory. usage: recipes.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install OpenSearch without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
# Ray has no build for Python 3.15, and Dask loses its TLS connections with conda-forge's 3.14. The user nobody can run Debian's Python.
/usr/bin/python3 -m venv "$1/venv"
"$1/venv/bin/pip" install -q pyspark==4.3.0 ray==2.61.0 distributed==2027.1.0
micromamba create -q -y -p "$1/opensearch" -c conda-forge opensearch=3.5.0
mkdir -p "$1/opensearch/libexec/opensearch/plugins"
