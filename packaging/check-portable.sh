#!/usr/bin/env bash
# check-portable.sh FILE...: fails if a program or a library needs a newer glibc than 2.28, or searches a directory of its build.
set -euo pipefail
oldest=GLIBC_2.28
for file in "$@"; do
    headers=$(LC_ALL=C readelf --wide --dynamic --version-info "$file")
    needed=$({ echo "$oldest"; grep -o 'GLIBC_[0-9A-Z._]*' <<<"$headers"; } | sort --version-sort | tail -n 1)
    if [ "$needed" != "$oldest" ]; then
        echo "$file needs $needed, but a release must run with $oldest; check RUSTFLAGS and cargo's settings for another linker" >&2
        exit 1
    fi
    if grep -E '\((RPATH|RUNPATH)\)' <<<"$headers" >&2; then
        echo "$file would load libraries from that directory; link it without -rpath" >&2
        exit 1
    fi
done
