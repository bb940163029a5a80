#!/bin/sh
# Installs Singularity, Flink 1.13 and the Java 11 that both need into a directory. usage: java-frameworks.sh DIRECTORY
set -eu
if ! command -v micromamba >/dev/null; then
    echo "cannot install Java 11 without micromamba; see https://mamba.readthedocs.io" >&2
    exit 1
fi
python3 -m venv "$1/venv"
"$1/venv/bin/pip" install -q --use-pep517 --no-deps --no-compile --target "$1" apache-flink-libraries==1.13.6
micromamba create -q -y -p "$1/java" -c conda-forge openjdk=11
cd "$1"
# Flink needs the classes of Hadoop on Mesos.
while read -r checksum name path; do
    curl --fail --silent --show-error --location --retry 3 --output "$name" "https://repo.maven.apache.org/maven2/$path"
    echo "$checksum  $name" | sha256sum --check --quiet
done <<END
2575301034d722928960323d1f8b8b861372ee2bb92a5512b4f2a52687bb6bef singularity.jar com/hubspot/SingularityService/1.5.0/SingularityService-1.5.0-shaded.jar
492b2a559f2a1dad3808b51d9a26a575dbb1202004c9f85f5059c520e0632127 hadoop.jar org/apache/flink/flink-shaded-hadoop-2-uber/2.8.3-10.0/flink-shaded-hadoop-2-uber-2.8.3-10.0.jar
END
