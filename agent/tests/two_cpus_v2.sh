#!/usr/bin/env bash
# two_cpus_v2.sh FILE... -- PROGRAM [ARGUMENT...]: runs a program as root in an emulated machine (qemu) with two CPUs and only
# cgroup v2, including the cpuset controller, which user-mode Linux lacks. The machine only has the program, the FILEs, the
# libraries that they need, and a shell. Exits with the status of the program.
# The kernel is $TWO_CPUS_KERNEL, or the newest one in /boot.
set -euo pipefail
kernel=${TWO_CPUS_KERNEL:-$(find /boot -maxdepth 1 -name 'vmlinuz-*' | sort -V | tail -n 1)}
directory=$(mktemp -d "${TMPDIR:-/tmp}/two-cpus.XXXXXX")
trap 'rm -rf "$directory"' EXIT
root=$directory/root
mkdir -p "$root"/{bin,dev,etc,proc,sys,tmp}

# Copies a file to the same path in the machine, with the libraries that it needs, and strips debug information.
copy_file() {
    local file
    for file in "$1" $(ldd "$1" 2>/dev/null | grep -o '/[^ ]*'); do
        [ -e "$root$file" ] && continue
        mkdir -p "$root${file%/*}"
        cp -L "$file" "$root$file"
        strip --strip-debug "$root$file" 2>/dev/null || true
    done
}
copy_file /bin/sh
for tool in bash sleep mount ln; do
    copy_file "$(type -P "$tool")"
done
while [ "$1" != -- ]; do
    copy_file "$1"
    shift
done
shift
copy_file "$1"
# The cache leads the loader to libraries outside of its default directories.
cp /etc/passwd /etc/group /etc/ld.so.cache "$root/etc/"
printf '%q ' "$@" >"$root/command"
cat >"$root/init" <<END
#!$(type -P bash)
export PATH=$PATH TMPDIR=/tmp
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t cgroup2 cgroup /sys/fs/cgroup
ln -s /proc/self/fd /dev/fd
echo "available controllers: \$(</sys/fs/cgroup/cgroup.controllers)"
eval "\$(</command)"
echo "exit status: \$?"
echo o >/proc/sysrq-trigger
exec sleep infinity
END
chmod +x "$root/init"
chmod 1777 "$root/tmp"
(cd "$root" && find . | cpio --create --format=newc --quiet) >"$directory/memory"
timeout --kill-after=5 "${TWO_CPUS_TIMEOUT:-600}" qemu-system-x86_64 -M pc -cpu max -accel tcg,thread=multi -smp 2 -m 2G \
    -nodefaults -no-user-config -display none -serial stdio -no-reboot -kernel "$kernel" -initrd "$directory/memory" \
    -append "console=ttyS0 panic=-1 quiet cgroup_no_v1=all" </dev/null 2>&1 | sed -u 's/\r$//' | tee "$directory/output" || true
exit "$(sed -n 's/^exit status: //p' "$directory/output" | tail -n 1 | grep . || echo 99)"
