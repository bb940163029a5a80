#!/bin/sh
# run.sh PROGRAM SCRIPT newcomer|nobody|root: runs the commands of a page as that user, with PROGRAM as meseta. Needs root.
# The commands get their own network and /tmp, so they can use the default ports. All their processes end with them.
# If MESETA_SANDBOX_SYSTEM names the root directory of another system, the commands run there, with the meseta of that system.
set -eu

if [ "$1" != --inside ]; then
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    timeout --signal=KILL 560 unshare --net --pid --fork --kill-child --mount-proc "$0" --inside "$scratch" "$@"
    exit
fi
scratch=$2
program=$(realpath "$3")
script=$4
user=$5
# Another system has no registry server.
if [ -n "${MESETA_SANDBOX_SYSTEM:-}" ] && [ "$user" = newcomer ]; then
    user=nobody
fi
here=$(realpath "$(dirname "$0")")

ip link set lo up
cd "$scratch"
chmod 1777 .
mkdir -p bin built home images
[ "$user" = newcomer ] || chown "$user" home
cp "$here/cargo" bin/
cp -r "$here/../../../examples" "$here" .
# The user may not be allowed to enter the directory of the build.
mount --bind "$(dirname "$program")" built
ln -s "/tmp/built/$(basename "$program")" bin/meseta

# A newcomer pulls these images from a registry server. For the other users, the directory stands in for Docker Hub.
cd images
"$here/images.sh" busybox

mount --rbind "$scratch" /tmp
mount -t tmpfs -o mode=1777 shm /dev/shm
# Distributions open this device to all users, but a test machine may not.
mount -t tmpfs net /dev/net
mknod -m 666 /dev/net/tun c 10 200
cd /tmp/home
set -- env -i HOME=/tmp/home "USER=$user" LANG=C.UTF-8 PATH=/tmp/bin:/usr/bin:/bin MESOS_DOCKER_REGISTRY=/tmp/images
if [ -n "${MESETA_SANDBOX_SYSTEM:-}" ]; then
    rm /tmp/bin/meseta
    mount --bind "$MESETA_SANDBOX_SYSTEM" "$MESETA_SANDBOX_SYSTEM"
    cd "$MESETA_SANDBOX_SYSTEM"
    for directory in dev proc sys tmp; do mount --rbind "/$directory" "$directory"; done
    # After a plain chroot, the kernel would refuse user namespaces.
    mount --move . /
    unshare --root=. --wd=/tmp/home --setuid="$(id -u "$user")" --setgid="$(id -g "$user")" \
        "$@" PATH=/tmp/bin:/usr/local/bin:/usr/bin:/bin bash -o pipefail -c "$script"
elif [ "$user" = newcomer ]; then
    "$@" /tmp/sandbox/laptop.sh "$script"
elif [ "$user" = root ]; then
    "$@" /tmp/sandbox/root.sh "$script"
else
    setpriv --reuid="$user" --regid="$(id -g "$user")" --clear-groups "$@" bash -o pipefail -c "$script"
fi
