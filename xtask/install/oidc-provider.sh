#!/bin/sh
# Installs oidc-provider, an OpenID Connect provider for Node.js, into a directory. usage: oidc-provider.sh DIRECTORY
set -eu
npm install --prefix "$1" --no-save --no-audit --no-fund --ignore-scripts oidc-provider@9.17.0
