#!/bin/sh
# Installs the Python clients of Marathon and Chronos into a directory. usage: marathon.sh DIRECTORY
set -eu
python3 -m venv "$1"
"$1/bin/pip" install -q marathon==0.13.0 chronos-python==1.2.1
"$1/bin/python3" -c 'import marathon, chronos'
