#!/bin/sh
# Installs Kafka, Cassandra, Hadoop and Storm with the command that the manual gives to users. usage: java-recipes.sh DIRECTORY
set -eu
recipes="$(dirname "$0")/../../examples/recipes"
for name in kafka cassandra hadoop storm; do
    "$recipes/install.sh" "$name" "$1/$name"
done
# The tests compare this copy with the original, to detect an outdated installation.
cp -R "$recipes/software" "$1"
