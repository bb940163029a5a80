#!/usr/bin/env bash
# archive.sh ARCHIVE: installs the archive with install.sh, from a directory and over HTTPS, and lets the installed program crash.
set -euxo pipefail
packaging=$(dirname "$(realpath "$0")")/..
archive=$(realpath "$1")
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill || true; rm -rf "$work"' EXIT
cd "$work"
prefix="$work/with space"
# Gives up when the last command in the background has ended.
eventually() { for _ in $(seq 1000); do "$@" && return; kill -0 $!; sleep 0.1; done; false; }
# refuses TEXT ARGUMENT...: install.sh must fail with this text, and leave the installed program as it is.
refuses() {
    before=$(ls -Ai "$prefix/bin")
    if sh release/install.sh --prefix "$prefix" "${@:2}" 2>error; then return 1; fi
    grep "$1" error
    [ "$(ls -Ai "$prefix/bin")" = "$before" ]
}
start_master() {
    rm -f master.log
    "$prefix/bin/meseta" master --port=0 --work_dir=master 2>master.log &
    master=$!
    eventually grep -qs 'listening on' master.log
}

mkdir release
cp "$archive" release
archive=release/${archive##*/}
"$packaging/finish.sh" release
sh release/install.sh --prefix "$prefix"
[ -s "$prefix/share/man/man1/meseta.1.gz" ]
nm --dynamic --defined-only "$prefix/lib/meseta/libmesos.so" | grep -w JNI_OnLoad
ulimit -c 0
start_master

# A published script is piped into a shell, and replaces the running program.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout key -out cert
openssl s_server -WWW -accept 127.0.0.1:0 -key key -cert cert >server.log &
eventually grep -q ACCEPT server.log
"$packaging/finish.sh" release "https://$(sed -n 's/^ACCEPT //p' server.log)/release"
refuses 'cannot download'
CURL_CA_BUNDLE=cert sh -s -- --prefix="$prefix" <release/install.sh

# A process reads the names of its functions from its own file, so it needs the restart that completes an upgrade.
kill -KILL $master
wait $master || true
start_master
kill -SEGV $master
wait $master || true
cat master.log
grep 'crash::on_signal' master.log

refuses 'https://' --from http://127.0.0.1/
mkdir -p broken/bin
cp /bin/false broken/bin/meseta
tar -czf "$archive" broken
refuses 'does not match its checksum' --from release
"$packaging/finish.sh" release
refuses 'does not run on this system'
rm "$archive"
"$packaging/finish.sh" release
refuses 'no archive for linux'
