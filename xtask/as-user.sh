#!/bin/sh
# as-user.sh PROGRAM [ARGUMENT...]: runs a program as $MESETA_TEST_USER, without the programs that only system
# tests may use. This proves that `cargo test` needs none of them. runner.sh calls it as root, in a new mount namespace.
set -eu

user=$MESETA_TEST_USER
unset MESETA_TEST_USER
as_user="setpriv --reuid=$user --regid=$(id -g "$user") --clear-groups"
export CARGO_HOME="${CARGO_HOME:-$HOME/.cargo}" RUSTUP_HOME="${RUSTUP_HOME:-$HOME/.rustup}"
workspace=$(realpath "$(dirname "$0")/..")
# The test is in TARGET/PROFILE/build/PACKAGE/HASH/out. That of a documentation comment is in a temporary directory.
build=$(realpath "$(dirname "$2")")
build=${build%/*/build/*/*/out}

# Files of earlier runs belong to root.
mount -t tmpfs -o mode=1777 shm /dev/shm

# The sources and the toolchain may be below a directory that the user cannot enter, such as /root. Such a directory is
# replaced by an empty one, into which only the needed paths are mounted.
original=/dev/shm/original
mkdir -m 700 $original
mount --rbind / $original
mount --make-rprivate $original
for path in "$workspace" "$build" "$CARGO_HOME" "$RUSTUP_HOME"; do
    [ -d "$original$path" ] || continue
    closed=
    parent=${path%/*}
    while [ -n "$parent" ]; do
        if [ -d "$parent" ] && ! $as_user test -x "$parent"; then closed=$parent; fi
        parent=${parent%/*}
    done
    if [ -n "$closed" ]; then mount -t tmpfs -o mode=755 empty "$closed"; fi
    if [ ! -d "$path" ]; then
        (umask 022 && mkdir -p "$path")
        mount --rbind "$original$path" "$path"
    fi
done
umount --lazy $original
rmdir $original
cd "$PWD"

PATH=$CARGO_HOME/bin:/usr/bin:/bin
for program in python3 perl node java curl wget git docker tmux; do
    if [ -x /usr/bin/$program ]; then mount --bind /dev/null /usr/bin/$program; fi
done

exec $as_user env HOME=/nonexistent USER="$user" LOGNAME="$user" TMPDIR=/tmp "$@"
