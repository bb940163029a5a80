#!/usr/bin/env bash
# needed-glibc.sh FILE...: prints the oldest version of glibc with which these programs and libraries run, such as 2.28.
set -euo pipefail
readelf --wide --version-info "$@" | sed -n 's/.* GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort --version-sort | tail -n 1 | grep .
