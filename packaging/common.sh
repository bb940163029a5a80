# shellcheck shell=bash disable=SC2034
# Sourced by the build scripts, whose arguments are OUTPUT_DIRECTORY PROGRAM. They assemble their files below $root.
# Except for stage_system and stage_package, this file must also work with the tools of macOS.
fail() {
    echo "${0##*/}: $*" >&2
    exit 1
}
[ $# = 2 ] || fail "expected OUTPUT_DIRECTORY PROGRAM; 'cargo xtask dist' builds the program and calls this script"

umask 022
packaging=$(dirname "$(realpath "$0")")
mkdir -p "$1"
output=$(realpath "$1")
program=$(realpath "$2")
version=$("$program" version | cut -d ' ' -f 2)
name=meseta-$version-$(uname -sm | sed 's/Linux /linux-/; s/Darwin /macos-/; s/arm64/aarch64/')
# The level of gzip. Tests lower it.
compression=${MESETA_COMPRESSION:-6}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir "$root"

# A build of the tests updates the library only below build/.
libmesos=$(dirname "$program")/libmesos.so
for built in "$(dirname "$program")"/build/meseta-libmesos/*/out/libmesos.so; do
    if [ "$built" -nt "$libmesos" ]; then libmesos=$built; fi
done

# archive ARGUMENT...: runs tar, without recording the user of the build.
archive() {
    if [ "$(uname)" = Linux ]; then
        tar --create --sort=name --owner=0 --group=0 --numeric-owner --mtime="@${SOURCE_DATE_EPOCH:-$(date +%s)}" "$@"
    else
        COPYFILE_DISABLE=1 tar -c --uid 0 --gid 0 --numeric-owner "$@"
    fi
}

# stage_binary MODE SOURCE DESTINATION: the names of functions remain, so that a crash leaves a readable backtrace.
stage_binary() {
    mkdir -p "$(dirname "$3")"
    strip -S -o "$3" "$2"
    chmod "$1" "$3"
}

# stage_mesos_units DIRECTORY: adds copies of the services that have the names of Mesos, and read its settings instead of
# /etc/meseta. As in Mesos, their master founds a cluster at its first start.
stage_mesos_units() {
    local unit
    install -d -m 755 "$1"
    for unit in master:master agent:slave tasks:tasks; do
        sed -E -e 's/meseta-(master|tasks)\.service/mesos-\1.service/g; s/meseta-agent\.service/mesos-slave.service/g' \
            -e 's|/usr/bin/meseta master|/usr/lib/meseta/bin/mesos-master|; s|/usr/bin/meseta agent|/usr/lib/meseta/bin/mesos-slave|' \
            -e '/MESOS_REQUIRE_INIT|^# A master that has lost its disk/d' \
            -e 's|^\[Service\]$|&\nEnvironment=MESOS_CONFIG=/dev/null|' \
            "$packaging/systemd/meseta-${unit%:*}.service" | install -m 644 /dev/stdin "$1/mesos-${unit#*:}.service"
    done
}

# stage_libmesos DIRECTORY: adds the library for Java frameworks.
stage_libmesos() {
    [ -e "$libmesos" ] || fail "$libmesos does not exist; build it with 'cargo build --release -p meseta-libmesos'"
    stage_binary 644 "$libmesos" "$1/libmesos.so"
}

# stage_manuals SHARE_DIRECTORY ZSH_DIRECTORY: adds manual pages and completion.
stage_manuals() {
    mkdir -p "$1/bash-completion/completions" "$1/zsh/$2" "$1/fish/vendor_completions.d"
    "$program" completion bash >"$1/bash-completion/completions/meseta"
    "$program" completion zsh >"$1/zsh/$2/_meseta"
    "$program" completion fish >"$1/fish/vendor_completions.d/meseta.fish"
    "$program" man --directory="$1/man/man1"
    gzip -9n "$1"/man/man1/*
}

# Adds the files that the packages and the image have in common.
stage_system() {
    stage_binary 755 "$program" "$root/usr/bin/meseta"
    install -D -m 644 "$packaging/../LICENSE" "$root/usr/share/doc/meseta/copyright"
}

# stage_package UNIT_DIRECTORY ZSH_DIRECTORY: adds all files of a package.
stage_package() {
    stage_system
    stage_manuals "$root/usr/share" "$2"
    # The first installation copies these to /etc/meseta. The package does not own the copies, which 'meseta cluster init' changes.
    install -D -m 644 -t "$root/usr/share/meseta" "$packaging"/config/*.toml
    install -D -m 644 -t "$root/$1" "$packaging"/systemd/*.service
    # Neither shells, systemd nor the dynamic linker search this directory, so an installed Apache Mesos is not affected.
    stage_libmesos "$root/usr/lib/meseta"
    stage_mesos_units "$root/usr/lib/meseta/systemd"
    mkdir "$root/usr/lib/meseta/bin"
    for command in master agent slave local execute resolve; do
        ln -s ../../../bin/meseta "$root/usr/lib/meseta/bin/mesos-$command"
    done
}
