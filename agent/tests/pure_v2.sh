#!/usr/bin/env bash
# pure_v2.sh PROGRAM [ARGUMENT...]: runs a program as root in a kernel of its own (user-mode Linux) that only has cgroup v2. The
# program sees the files of this host, but its changes are discarded. Exits with the status of the program.
set -euo pipefail
modules=$(find /usr/lib/uml/modules -mindepth 1 -maxdepth 1 -type d | head -n 1)
directory=$(mktemp -d "${TMPDIR:-/tmp}/pure-v2.XXXXXX")
trap 'rm -rf "$directory"' EXIT
printf '%q ' "$@" >"$directory/command"
export -p >"$directory/environment"

# The init process: an overlay of the host's files and a file system in memory.
cat >"$directory/init" <<END
#!/bin/bash
directory=$directory
modules=$modules
END
cat >>"$directory/init" <<'END'
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
insmod "$modules/kernel/fs/overlayfs/overlay.ko"
mount -t tmpfs memory /mnt
mkdir /mnt/upper /mnt/work /mnt/root
mount -t overlay root -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work /mnt/root
cd /mnt/root
mount -t proc proc proc
mount -t sysfs sys sys
mount -t cgroup2 cgroup sys/fs/cgroup
mount -t devtmpfs dev dev
mkdir -p dev/shm dev/pts ".$directory"
ln -s /proc/self/fd dev/fd
mount -t devpts pts dev/pts
mount -t tmpfs shm dev/shm
# Gives access to the host's directory, where the exit status is written.
mount -t hostfs none ".$directory" -o "$directory"
# In a mere chroot, the kernel creates no user namespaces, and a process that joins a mount namespace leaves the overlay.
mount --no-mtab --move . /
exec chroot . /bin/bash -c '
    directory=$1
    . "$directory/environment"
    export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/tmp
    insmod "$2/kernel/drivers/block/loop.ko" 2>/dev/null
    ip link set lo up
    eval "$(cat "$directory/command")"
    echo $? >"$directory/status"
    sync
    echo o >/proc/sysrq-trigger
    exec sleep infinity' init "$directory" "$modules"
END
chmod +x "$directory/init"
cc -std=gnu23 -O2 -Wall -Werror -shared -fPIC -Wl,-z,now -o "$directory/registers.so" "$(dirname "$0")/uml_registers.c"
timeout --kill-after=5 "${PURE_V2_TIMEOUT:-600}" env LD_PRELOAD="$directory/registers.so" \
    linux.uml mem="${PURE_V2_MEMORY:-1G}" rootfstype=hostfs rootflags=/ ro init="$directory/init" \
    con=null con0=fd:0,fd:1 ssl=null quiet loglevel=0 </dev/null 2>&1 | sed -u 's/\r$//' || true
exit "$(cat "$directory/status" 2>/dev/null || echo 99)"
