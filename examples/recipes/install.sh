#!/bin/sh
# Installs the program of a recipe with Maven. Run this on each agent, as yourself, so that the mirrors and proxies
# in your ~/.m2/settings.xml apply. The script calls sudo only if you cannot write to the directory.
set -eu
umask 022

software="$(dirname "$0")/software"
if [ $# -lt 1 ] || [ $# -gt 2 ] || [ ! -f "$software/$1/pom.xml" ]; then
    echo "usage: $0 kafka|cassandra|hadoop|storm [DIRECTORY]; the default directory is /opt/NAME" >&2
    exit 2
fi
directory=${2:-/opt/$1}
if [ -e "$directory" ] && [ -n "$(ls -A "$directory")" ]; then
    echo "cannot install into $directory: it is not empty; remove it, or name another directory" >&2
    exit 1
fi
if ! command -v mvn >/dev/null; then
    echo "cannot find Maven; install it from https://maven.apache.org" >&2
    exit 1
fi

# A failed download leaves nothing in the directory.
download=$(mktemp -d)
trap 'rm -rf "$download"' EXIT
cp -R "$software/." "$download"
echo "downloading $1"
mvn --batch-mode --quiet --file "$download/$1/pom.xml" package
rm -rf "$download/$1/target" "$download/$1/pom.xml"
cp "$download/java.options" "$download/$1"

sudo=
if ! mkdir -p "$directory" 2>/dev/null || [ ! -w "$directory" ]; then
    sudo=sudo
    sudo install -d "$directory"
fi
$sudo cp -R "$download/$1/." "$directory"
# Tasks run under other accounts.
$sudo chmod -R a+rX "$directory"
echo "$1 is installed in $directory"
