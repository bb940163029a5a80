#!/bin/sh
# Installs pymesos, a framework library in Python, into a directory. usage: pymesos.sh DIRECTORY
set -eu
# The setup.py of http-parser imports a module that Python 3.12 has removed. Debian 12 has Python 3.11.
/usr/bin/python3 -m venv "$1"
cd "$1"
bin/pip install -q six addict kazoo
bin/pip install -q --no-deps pymesos==0.3.15
# Newer versions of Python cannot build the C extension of http-parser, so only its Python part is unpacked.
bin/pip download -q --no-deps --no-binary :all: http-parser==0.9.0 --dest sources
libraries=$(bin/python3 -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
tar -xzf sources/http[-_]parser-*.tar.gz -C "$libraries" --strip-components=1 --no-same-owner --wildcards '*/http_parser/*.py'
bin/python3 -c 'import pymesos'
