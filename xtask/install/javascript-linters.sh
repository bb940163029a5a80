#!/bin/sh
# Installs ESLint and TypeScript into a directory. usage: javascript-linters.sh DIRECTORY
set -eu
# The date pins the indirect dependencies.
npm install --prefix "$1" --no-save --no-audit --no-fund --ignore-scripts --engine-strict --before=2027-01-08 \
    eslint@10.17.0 @eslint/js@10.0.1 globals@17.16.0 typescript@7.1.2 @types/node@26.6.13
