#!/usr/bin/env bash
# build-archive.sh OUTPUT_DIRECTORY PROGRAM: builds the archive that install.sh installs, and prints its path.
set -euo pipefail
. "$(dirname "$0")/common.sh"

stage_binary 755 "$program" "$root/$name/bin/meseta"
# On macOS, Meseta is only a command line.
if [ "$(uname)" = Linux ]; then
    stage_libmesos "$root/$name/lib/meseta"
fi
stage_manuals "$root/$name/share" site-functions
mkdir -p "$root/$name/share/doc/meseta"
cp "$packaging/../LICENSE" "$root/$name/share/doc/meseta"
# The archive does not contain the pages to which the changelog links.
sed 's/\[\([^]]*\)\]([^)]*)/\1/g' "$packaging/../CHANGELOG.md" >"$root/$name/share/doc/meseta/CHANGELOG.md"
archive -f - -C "$root" "$name" | gzip -n "-$compression" >"$output/$name.tar.gz"
echo "$output/$name.tar.gz"
