#!/usr/bin/env bash
# build-deb.sh OUTPUT_DIRECTORY PROGRAM: builds a Debian package and prints its path. Needs dpkg.
set -euo pipefail
. "$(dirname "$0")/common.sh"

stage_package lib/systemd/system vendor-completions
install -D -t "$root/DEBIAN" "$packaging"/debian/*

# dpkg-shlibdeps would name the packages of this host. Debian 10 has older versions, and another name for libgcc.
glibc=$("$packaging/needed-glibc.sh" "$program" "$libmesos")
architecture=$(dpkg --print-architecture)
cat >"$root/DEBIAN/control" <<END
Package: meseta
Version: $(tr - '~' <<<"$version")
Architecture: $architecture
Maintainer: ${DEBFULLNAME:-Meseta maintainers} <${DEBEMAIL:-root@localhost}>
Installed-Size: $(du -sk "$root" | cut -f 1)
Depends: libc6 (>= $glibc), libgcc-s1 | libgcc1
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
