#!/bin/sh
# Installs Spark 3.5, which contains the Java bindings of Mesos, into a directory. usage: spark.sh DIRECTORY
set -eu
javac -version
python3 -m venv "$1/venv"
"$1/venv/bin/pip" install -q --no-deps --no-compile --target "$1" pyspark==3.5.3
