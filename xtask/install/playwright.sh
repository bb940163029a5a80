#!/bin/sh
# Installs the packages that drive a browser and check the accessibility of pages into a directory. usage: playwright.sh DIRECTORY
set -eu
npm install --prefix "$1" --no-save --no-audit --no-fund --ignore-scripts --engine-strict playwright-core@1.66.1 axe-core@4.14.2
