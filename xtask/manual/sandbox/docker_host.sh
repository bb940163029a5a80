# shellcheck shell=bash
# Sourced by root, with a directory of packages as its argument: turns the sandbox into a server with the address 192.168.56.101
# and with Docker, which has a stand-in for nginx. Its /etc, /usr and /var can be changed, and the changes are discarded.
cp "$1"/* . || exit
unset MESOS_DOCKER_REGISTRY
mkdir /run/layers /run/dpkg
for directory in etc usr var; do
    mkdir -p "/run/layers/$directory"/{upper,work}
    mount -t overlay -o "lowerdir=/$directory,upperdir=/run/layers/$directory/upper,workdir=/run/layers/$directory/work" changes "/$directory" || exit
done
# The package's own program replaces that of the sandbox. Reading the database of the host would take a minute.
rm /tmp/bin/meseta
cp /tmp/sandbox/systemctl /tmp/bin/
export DPKG_ADMINDIR=/run/dpkg DPKG_FORCE=depends

ip link add lan up type bridge
ip address add 192.168.56.101/24 dev lan
group=manual-$RANDOM$RANDOM
dockerd --data-root=/run/docker-data --storage-driver=vfs --exec-opt=native.cgroupdriver=cgroupfs --cgroup-parent="/$group" >/run/dockerd.log 2>&1 &
# A test machine may lack some capabilities, so a privileged container gets only a part of them.
docker() {
    local word words=()
    for word; do
        if [ "$word" = --privileged ]; then
            words+=(--cap-add={SYS_ADMIN,SYS_PTRACE,NET_ADMIN} --security-opt={seccomp,apparmor}"=unconfined")
        else
            words+=("$word")
        fi
    done
    command docker "${words[@]}"
}
clean_up() {
    tail -n 15 /run/*.log >&2
    for container in $(docker ps -aq); do
        docker logs --tail=15 "$container" >&2
        docker rm -f "$container" >&2
    done
    find /sys/fs/cgroup -depth -type d -path "*/$group*" -exec rmdir {} +
}
trap clean_up EXIT
until docker version >/dev/null 2>&1; do
    kill -0 $! || exit
    sleep 0.1
done
(cd /tmp/images && /tmp/sandbox/images.sh nginx && docker load --quiet <nginx:latest.tar)
