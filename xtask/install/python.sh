#!/bin/sh
# Installs the dependencies and the tools of the package in python/ into a directory. usage: python.sh DIRECTORY
set -eu
# The package is tested with the latest Python here, and with the oldest supported one in research.sh.
python3.15 -m venv "$1"
"$1/bin/pip" install -q cloudpickle==3.1.3 pydantic==2.14.4 tqdm==4.70.2 urllib3==2.8.1 \
    flit_core==4.2.0 joblib==1.6.0 mypy==2.5.0 numpy==2.6.0 pytest==9.2.0 pytest-timeout==2.4.0 ruff==0.17.9 uv==0.14.1
