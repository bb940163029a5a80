#!/bin/sh
# root.sh SCRIPT: the last step of run.sh for root, who also gets a store for buildah and, if the script names the shop, its images.
set -eu

mount -t tmpfs -o mode=755 run /run
mount -t tmpfs -o mode=1777 scratch /var/tmp
export CONTAINERS_STORAGE_CONF=/tmp/storage.conf BUILDAH_ISOLATION=chroot
printf '[storage]\ndriver = "overlay"\nrunroot = "/run/buildah"\ngraphroot = "/tmp/buildah"\n' >"$CONTAINERS_STORAGE_CONF"

case $1 in
*examples/shop* | *shop_drill*)
    cd /tmp/images
    /tmp/sandbox/images.sh postgres python
    # buildah cannot read an archive with a colon in its name.
    ln ./python:3-slim.tar base.tar
    buildah tag "$(buildah pull --quiet docker-archive:base.tar)" docker.io/library/python:3-slim
    ;;
esac

cd /tmp/home
PATH=$PATH:/usr/sbin:/sbin exec bash -o pipefail -c "$1"
