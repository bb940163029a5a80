#!/bin/sh
# Installs Apache Mesos 1.11 and pesos into a directory. The Python package of Mesos's scheduler driver contains the master and the
# agent too. usage: apache-mesos.sh DIRECTORY
set -eu
for python in python2.7 "$HOME"/.pyenv/versions/2.7*/bin/python ''; do
    "$python" -m pip --version >/dev/null 2>&1 && break
done
[ -n "$python" ] || { echo "Apache Mesos needs Python 2.7 with pip; install it, for example with pyenv" >&2; exit 1; }
mkdir -p "$1" && cd "$1"
ln -sf "$("$python" -c 'import sys; print(sys.executable)')" python
./python -m pip install -q --no-deps -t . mesos.interface==1.11.0 protobuf==3.17.3 six pesos==0.2.2 compactor==0.3.0 tornado==4.1 \
    trollius futures certifi backports.ssl_match_hostname twitter.common.lang
touch google/__init__.py mesos/__init__.py twitter/__init__.py twitter/common/__init__.py
# The archive is a binary one, so pip fails after it has unpacked it.
./python -m pip download -q --no-clean --no-deps -b build 'mesos.scheduler===1.11.0.linux-x86_64' 2>/dev/null || true
mv build/*/usr/local/lib/python2.7/dist-packages/mesos/scheduler mesos/

# Empty functions replace old libraries that the tests do not use.
nm -D -u mesos/scheduler/_scheduler.so | awk '
    $2 ~ /OPENSSL|^apr_|^svn_/ { split($2, part, "@"); print "long " part[1] "() { return 0; }" > "stub.c" }
    $2 ~ /OPENSSL/ { names[part[2]] = names[part[2]] part[1] "; " }
    END { for (version in names) print version " { " names[version] "};" > "stub.map" }'
cc -shared -fPIC -o stub.so stub.c -Wl,--version-script=stub.map
for name in svn_delta-1.so.1 svn_subr-1.so.1 curl.so.4 apr-1.so.0 ssl.so.1.0.0 crypto.so.1.0.0; do cp stub.so "lib$name"; done

LD_LIBRARY_PATH=. ./python -c 'import mesos.scheduler'
