#!/bin/sh
# Installs Spark 3.5, which contains the Java bindings of Mesos, and the Java 17 that it needs into a directory. usage: spark.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install Java 17 without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
micromamba create -q -y -p "$1/java" -c conda-forge openjdk=17
python3 -m venv "$1/venv"
"$1/venv/bin/pip" install -q --no-deps --no-compile --target "$1" pyspark==3.5.3
