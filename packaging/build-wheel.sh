#!/usr/bin/env bash
# build-wheel.sh OUTPUT_DIRECTORY PROGRAM: builds the Python package and prints its path. Needs Python 3.14 or newer, with venv.
set -euo pipefail
. "$(dirname "$0")/common.sh"

cp -R "$packaging"/../{python/pyproject.toml,python/src,LICENSE} "$root"
python3 -m venv "$work/python"
"$work/python/bin/pip" wheel --quiet --disable-pip-version-check --no-deps --wheel-dir="$work" "$root"
grep -Fqx "version = \"$version\"" "$root/pyproject.toml" || fail "set the version in python/pyproject.toml to $version"
wheel=$(basename "$work"/*.whl)
mv "$work/$wheel" "$output"
echo "$output/$wheel"
