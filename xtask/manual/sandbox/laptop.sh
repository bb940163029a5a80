#!/bin/sh
# laptop.sh SCRIPT: the last step of run.sh for a newcomer, who has a new account and pulls images from a registry server.
set -eu

# The account exists only in this mount namespace. Like every account of a laptop, it has spare IDs.
mkdir /tmp/etc
mount -t tmpfs etc /tmp/etc
mkdir /tmp/etc/changes /tmp/etc/work
mount -t overlay -o lowerdir=/etc,upperdir=/tmp/etc/changes,workdir=/tmp/etc/work etc /etc
account=meseta-reader
touch /etc/subuid /etc/subgid
/usr/sbin/useradd --no-log-init --no-create-home --home-dir /tmp/home --shell /bin/bash $account
chown -R $account: /tmp/home /tmp/examples

registry=localhost:5000
cat >/tmp/registry.yml <<END
version: 0.1
storage: { filesystem: { rootdirectory: /tmp/registry } }
http: { addr: "127.0.0.1:${registry#*:}" }
END
docker-registry serve /tmp/registry.yml >/tmp/registry.log 2>&1 &
curl --silent --show-error --retry 60 --retry-delay 1 --retry-connrefused --output /dev/null http://$registry/v2/ 2>>/tmp/registry.log

cd /tmp/images
for image in nginx postgres notes; do
    case $1 in
    *"--image=$image"* | *"image: $image"*) /tmp/sandbox/images.sh $image ;;
    esac
done
for archive in *.tar; do
    # skopeo cannot read an archive with a colon in its name.
    mv "$archive" next
    skopeo copy --quiet --dest-tls-verify=false docker-archive:next "docker://$registry/library/${archive%.tar}"
done

cd /tmp/home
export USER=$account MESOS_DOCKER_REGISTRY=http://$registry
exec setpriv --reuid=$account --regid=$account --clear-groups bash -o pipefail -c "$1"
