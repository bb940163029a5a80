#!/bin/sh
# Installs mesos-framework, a framework library for Node.js, into a directory. usage: mesos-framework.sh DIRECTORY
set -eu
npm install --prefix "$1" --no-save --no-audit --no-fund --ignore-scripts mesos-framework@0.5.3
