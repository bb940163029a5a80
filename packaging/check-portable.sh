#!/usr/bin/env bash
# check-portable.sh FILE...: fails if a program or a library needs a newer glibc than 2.28, or searches a directory of its build.
set -euo pipefail
oldest=2.28
needed=$("$(dirname "$0")/needed-glibc.sh" "$@")
if ! printf '%s\n' "$needed" "$oldest" | sort --version-sort --check=quiet; then
    echo "the build needs glibc $needed, but must run with $oldest; remove any other linker from RUSTFLAGS and cargo's settings" >&2
    exit 1
fi
if readelf --dynamic "$@" | grep -E '\((RPATH|RUNPATH)\)' >&2; then
    echo "the build would load libraries from that directory; link it without -rpath" >&2
    exit 1
fi
