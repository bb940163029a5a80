#!/usr/bin/env bash
# build-deb.sh OUTPUT_DIRECTORY PROGRAM: builds a Debian package and prints its path. Needs dpkg-dev.
set -euo pipefail
. "$(dirname "$0")/common.sh"

stage_package lib/systemd/system vendor-completions
install -D -t "$root/DEBIAN" "$packaging"/debian/*

# dpkg-shlibdeps only runs in a source package.
install -D /dev/null "$work/debian/control"
depends=$(cd "$work" && dpkg-shlibdeps -O "$root/usr/bin/meseta" "$root/usr/lib/meseta/libmesos.so")
architecture=$(dpkg --print-architecture)
cat >"$root/DEBIAN/control" <<END
Package: meseta
Version: $(tr - '~' <<<"$version")
Architecture: $architecture
Maintainer: ${DEBFULLNAME:-Meseta maintainers} <${DEBEMAIL:-root@localhost}>
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: ${depends#shlibs:Depends=}
Section: admin
Priority: optional
Description: cluster manager for services, batch jobs and distributed programs
 Contains the master, the agent and the command line. No service is started
 until you run 'meseta cluster init' or 'meseta host join'.
 .
 Replacements for the programs of Mesos and for libmesos.so are in
 /usr/lib/meseta, so Apache Mesos can be installed at the same time.
END
package=$output/meseta_${version}_$architecture.deb
dpkg-deb --root-owner-group -Zgzip -z"$compression" --build "$root" "$package" >/dev/null
echo "$package"
