#!/bin/sh
# Installs Meseta from the files of a release. Only the last line starts the work, so an incomplete download of this script does nothing.
set -eu

# The address of the release. It is filled in when the release is published.
published_at=

usage() {
    cat <<END
Usage: sh install.sh [--from DIRECTORY|URL] [--prefix DIRECTORY]

  --from    Location of SHA256SUMS and the archives (default: ${published_at:-the directory of this script})
  --prefix  Directory that receives bin/meseta, lib/meseta/ and share/ (default: ~/.local, or /usr/local for root)
END
}

fail() {
    echo "install.sh: $*" >&2
    exit 1
}

has() { command -v "$1" >/dev/null; }

read_arguments() {
    from=$published_at
    if [ -z "$from" ] && [ -f "$0" ]; then from=$(dirname "$0"); fi
    if [ "$(id -u)" = 0 ]; then prefix=/usr/local; else prefix=${HOME:+$HOME/.local}; fi
    while [ $# -gt 0 ]; do
        case $1 in
        --from=*) from=${1#*=} ;;
        --prefix=*) prefix=${1#*=} ;;
        --from | --prefix)
            [ $# -ge 2 ] || fail "$1 needs a value"
            if [ "$1" = --from ]; then from=$2; else prefix=$2; fi
            shift
            ;;
        -h | --help)
            usage
            exit
            ;;
        *) fail "unknown argument '$1'; see --help" ;;
        esac
        shift
    done
    [ -n "$from" ] || fail "name the location of the release with --from"
    [ -n "$prefix" ] || fail "name the destination with --prefix"
    case $prefix in
    /*) ;;
    *) prefix=$PWD/$prefix ;;
    esac
}

# fetch FILE: copies a file of the release into $work.
fetch() {
    case $from in
    https://*)
        has curl || fail "a download needs curl; install it"
        curl --proto '=https' --proto-redir '=https' --fail --silent --show-error --location --retry 3 \
            --connect-timeout 30 --speed-time 60 --output "$work/$1" "${from%/}/$1" || fail "cannot download ${from%/}/$1"
        ;;
    *://*) fail "--from must be a directory or start with https://, because the checksums could be forged otherwise" ;;
    *) cp "$from/$1" "$work/$1" || fail "$from does not contain a complete release; see --help" ;;
    esac
}

# Fetches the archive for this system, checks it, and unpacks it into $work/files.
unpack() {
    platform=$(uname -sm | sed 's/Linux /linux-/; s/Darwin /macos-/; s/arm64/aarch64/')
    fetch SHA256SUMS
    grep -E "^[0-9a-f]{64}  meseta-[0-9A-Za-z.+-]+-$platform\\.tar\\.gz\$" "$work/SHA256SUMS" >"$work/matches" ||
        fail "this release has no archive for $platform"
    [ "$(grep -c . "$work/matches")" = 1 ] || fail "SHA256SUMS lists several versions for $platform"
    read -r expected archive <"$work/matches"
    fetch "$archive"
    if has sha256sum; then
        actual=$(sha256sum <"$work/$archive")
    elif has shasum; then
        actual=$(shasum -a 256 <"$work/$archive")
    else
        fail "cannot verify $archive without sha256sum or shasum"
    fi
    [ "${actual%% *}" = "$expected" ] || fail "$archive does not match its checksum, so nothing was installed; download it again"
    echo "Verified the checksum of $archive"
    mkdir "$work/files"
    tar -xzf "$work/$archive" -C "$work/files" --strip-components=1
}

install_files() {
    mkdir -p "$prefix/bin" || fail "cannot write to $prefix; use sudo, or another --prefix"
    # A running program cannot be overwritten, but a rename can replace it.
    staged=$(mktemp "$prefix/bin/.meseta.XXXXXX") || fail "cannot write to $prefix/bin; use sudo, or another --prefix"
    cp "$work/files/bin/meseta" "$staged"
    chmod 755 "$staged"
    version=$("$staged" version) || fail "the program does not run on this system, so nothing was installed; build it from source"
    mkdir -p "$prefix/share"
    # File by file, because some directories may be links, such as /usr/local/share/man.
    (cd "$work/files" && find share -type f) | while read -r file; do
        mkdir -p "$prefix/${file%/*}"
        cp "$work/files/$file" "$prefix/$file"
    done
    library=lib/meseta/libmesos.so
    if [ -f "$work/files/$library" ]; then
        mkdir -p "$prefix/${library%/*}"
        # A framework that has loaded the library would crash if it were overwritten.
        cp "$work/files/$library" "$prefix/$library.new"
        mv -f "$prefix/$library.new" "$prefix/$library"
    fi
    mv -f "$staged" "$prefix/bin/meseta"
    echo "Installed $version as $prefix/bin/meseta"
}

print_next_steps() {
    echo
    if [ "$(command -v meseta)" != "$prefix/bin/meseta" ]; then
        echo "Your shell does not find this program yet. Run this line, and add it to your shell's profile:"
        echo "  export PATH=\"$prefix/bin:\$PATH\""
    fi
    if [ "$(uname)" != Linux ]; then
        echo "To connect to a cluster, see: meseta help auth context"
    elif grep -qsF "$prefix/bin/meseta" /etc/systemd/system/meseta-*.service; then
        echo "To restart the services with this version: sudo systemctl try-restart 'meseta-*'"
    else
        echo "To try Meseta on this machine: meseta local"
        echo "To set up a server:            sudo $prefix/bin/meseta cluster init"
    fi
}

main() {
    read_arguments "$@"
    umask 022
    staged=
    work=$(mktemp -d)
    trap 'rm -rf "$work" ${staged:+"$staged"}' EXIT
    trap 'exit 1' HUP INT TERM
    unpack
    install_files
    print_next_steps
}

{ main "$@"; }
