#!/bin/sh
# Installs old and new versions of the Java bindings of Mesos into a directory. usage: mesos-jars.sh DIRECTORY
set -eu
javac -version
mkdir -p "$1"
cd "$1"
while read -r checksum version; do
    jar=mesos-$version-shaded-protobuf.jar
    curl --fail --silent --show-error --location --retry 3 --output "$jar" \
        "https://repo.maven.apache.org/maven2/org/apache/mesos/mesos/$version/$jar"
    echo "$checksum  $jar" | sha256sum --check --quiet
done <<END
ba949aacded45d2e9b7445f0b4c54e805e0312cac6d6e7ff8f96fccf9f51c911 0.19.1
186e8b945efbf3829a7f7c6fa8d1563c828f0b67f78a328e92b9b6f1c4bcc472 0.21.1
fb569a4eb6b4ebef2898e4f89a452f469169d0812ad35266bf72d13473b2c4f9 0.22.2
75e44339823f196a6bcb453a9f543cd3af73dc21a85c25165e6f77eb967bbaa4 0.28.2
45af5970faac15eadb5a8e672ae8ba18e763fb0b72871811a5502a04ddfa56f9 1.11.0
END
