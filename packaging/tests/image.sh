#!/usr/bin/env bash
# image.sh ARCHIVE: reads the image with other tools, and runs a cluster with a task in its file system. Needs root.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
skopeo inspect --config "docker-archive:$1" | grep /usr/bin/meseta
mkdir "$work/layout"
tar -xf "$1" -C "$work/layout"
umoci unpack --image "$work/layout:$(umoci list --layout "$work/layout")" "$work/bundle"
# shellcheck disable=SC2016
unshare --mount --pid --fork --kill-child sh -euc '
    mount --bind "$0" "$0"
    mount -t proc proc "$0/proc"
    for device in null zero urandom; do
        touch "$0/dev/$device"
        mount --bind "/dev/$device" "$0/dev/$device"
    done
    chroot "$0" meseta host config check
    exec chroot "$0" env -i PATH=/usr/bin:/bin meseta local --run "readlink /bin/sh"' "$work/bundle/rootfs" | grep -x busybox
