#!/bin/sh
# Installs the DC/OS command line with its tests into a directory. usage: dcos.sh DIRECTORY
set -eu
# The client needs modules that later versions than Debian's Python 3.11 lack.
/usr/bin/python3 -m venv "$1"
# Some of the versions that the client pins no longer build. Its tests compare the errors of an old requests.
"$1/bin/pip" install -q cryptography docopt==0.6.2 jsonschema==2.6.0 pager==3.3 pkginfo prettytable==0.7.2 pygments \
    pyjwt pytest requests==2.21.0 retrying setuptools==65.5.0 six sseclient toml==0.10.2
"$1/bin/pip" install -q --no-deps dcos==0.6.1 dcoscli==0.6.1
# The client uses names that Python 3.10 has moved to collections.abc.
packages=$("$1/bin/python3" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
echo 'import collections; exec("from collections.abc import *", vars(collections))' \
    >"$packages/old_collections.pth"
"$1/bin/dcos" job --info
