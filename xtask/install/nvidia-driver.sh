#!/bin/sh
# Unpacks the libraries and programs of NVIDIA's driver from Debian's packages into DIRECTORY/root, without installing them.
# usage: nvidia-driver.sh DIRECTORY
set -eu
mkdir -p "$1/apt/lists/partial" "$1/apt/archives/partial" "$1/root"
cd "$1/apt"
# The driver is in the component non-free, which few hosts enable. This list leaves the settings of the host alone.
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian bookworm non-free" >sources.list
private_apt() {
    apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists" \
        -o "Dir::Cache=$PWD" -o APT::Sandbox::User=root "$@"
}
private_apt update
private_apt download libcuda1 libnvidia-ml1 libnvidia-ptxjitcompiler1 libnvcuvid1 libnvidia-encode1 libnvidia-allocator1 \
    libegl-nvidia0 libnvidia-eglcore libnvidia-glvkspirv nvidia-egl-common nvidia-smi
for package in *.deb; do
    dpkg-deb --extract "$package" ../root
done
cd ..
rm -r apt
