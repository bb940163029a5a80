#!/usr/bin/env bash
# run.sh SYSTEM PROGRAM [FILTER...]: packages a program, and runs the tests whose names contain a filter, or all of them.
# SYSTEM is the directory of build-system.sh. The tests get namespaces of their own, so no server outlives them or reaches the outside.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
"$here/build-system.sh" "$1"
work=$(mktemp -d /var/tmp/meseta-servers.XXXXXX)
cgroup=$(findmnt --noheadings --first-only --types=cgroup2 --output=TARGET)/${work##*/}
mkdir "$cgroup"
trap 'find "$cgroup" -depth -type d -delete; rm -rf --one-file-system "$work"' EXIT
package=$(MESETA_COMPRESSION=1 "$here/../../build-deb.sh" "$work" "$2")
filters=()
for filter in "${@:3}"; do filters+=(-k "$filter"); done
SERVERS_SYSTEM=$(realpath "$1") SERVERS_PACKAGE=$package SERVERS_WORK=$work SERVERS_CGROUP=$cgroup PYTHONDONTWRITEBYTECODE=1 \
    unshare --net --mount --pid --fork --mount-proc --kill-child python3 -m unittest discover --start-directory="$here" --verbose "${filters[@]}"
