#!/bin/sh
# Installs a C compiler that links with glibc 2.28, as DIRECTORY/cc. usage: release-compiler.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install the compiler for glibc 2.28 without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
platform=linux-$(uname -m | sed 's/x86_64/64/')
micromamba create -q -y -p "$1/env" -c conda-forge "gcc_impl_$platform=16" "sysroot_$platform=2.28"
# With conda's settings, each program would search this directory for libraries, on whichever host it runs.
sed -i 's/%{!static:-rpath [^}]*}//' "$1"/env/lib/gcc/*/*/specs
# The build ID connects a program with its separate symbols.
cat >"$1/cc" <<'END'
#!/bin/sh
exec "${0%/*}/env/bin/$(uname -m)-conda-linux-gnu-gcc" -Wl,--build-id "$@"
END
chmod +x "$1/cc"
