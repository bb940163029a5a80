#!/bin/bash
# Creates the Rust project of each tutorial outside of the checkout, with the tutorial's commands, and runs its tests.
# usage: tutorial-projects.sh [path|git TUTORIAL]. With git, the projects get the last commit.
set -euo pipefail
SOURCE=$(cd "$(dirname "$0")/.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export SOURCE CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$work/target}

# Prints the commands of a tutorial that set up its project.
set_up_commands() {
    grep -E '^(cargo new|cargo add|cd|printf) ' "$SOURCE/docs/tutorials/$1.md"
}

# Replaces each path of a crate by the repository's URL and the name of its package.
# shellcheck disable=SC2016 # The commands keep the variable until they run.
by_git_url() {
    sed -E -e 's#--path \$SOURCE/libactor#--git file://$SOURCE libactor#' \
        -e 's#--path \$SOURCE/(jobs/)?#--git file://$SOURCE meseta-#'
}

test_project() (
    mkdir "$work/$1-$2"
    cd "$work/$1-$2"
    eval "$(set_up_commands "$2" | if [ "$1" = git ]; then by_git_url; else cat; fi)"
    cp "$SOURCE/examples/src/${PWD##*/}.rs" src/main.rs
    time cargo test
)

if [ $# = 2 ]; then
    test_project "$1" "$2"
    exit
fi
for source in path git; do
    for tutorial in framework actors bank; do
        test_project $source $tutorial
    done
done
