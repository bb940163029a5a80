#!/usr/bin/env bash
# boot-container.sh SYSTEM DIRECTORY NAME ADDRESS: the first process of a light server, in new namespaces. It becomes systemd.
# The server's changes to SYSTEM are in DIRECTORY. The caller reads the process ID from DIRECTORY/pid.
set -euo pipefail
system=$1
directory=$2

# /proc is still that of the caller.
read -r pid _ </proc/self/stat
# With a new hardware address at each boot, the neighbors could not reach the server until their caches expire.
card=$(printf 52:54:00:00:00:%02d "${4##*.}")
nsenter --net=/proc/1/ns/net ip link add "$3" up master switch type veth peer name eth0 address "$card" netns "/proc/$pid/ns/net"

mkdir -p "$directory"/{changes,work,root,data}
mount -t overlay -o "lowerdir=$system,upperdir=$directory/changes,workdir=$directory/work" root "$directory/root"
cd "$directory/root"
# The agent stacks the layers of images, which cannot be on a stacked file system themselves.
mkdir -p var/lib/meseta
mount --bind "$directory/data" var/lib/meseta

mount -t tmpfs -o mode=755 run run
mount -t tmpfs -o mode=755 dev dev
cp --archive /dev/{null,zero,full,random,urandom,tty} dev
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 pts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t sysfs -o ro sys sys
mount -t cgroup2 cgroup sys/fs/cgroup

# The kernel is the host's, so the server may only change the settings of its own network. Each boot has another ID.
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
cat proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id

echo "$pid" >"$directory/pid"
pivot_root . mnt
umount --lazy /mnt
exec setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio \
    env --ignore-environment container=test SERVER_NAME="$3" SERVER_ADDRESS="$4" /lib/systemd/systemd
