#!/usr/bin/env bash
# check-size.sh PROGRAM: fails if an optimized build has more machine code than the budget allows.
# The time of a build follows this figure. A commit may raise the budget, but must say what users get for it.
set -euo pipefail
budget_mb=72
bytes=$(size -A "$1" | awk '$1 == ".text" { print $2 }')
echo "the program has $((${bytes:?the file has no machine code} / 1000000)) MB of machine code; the budget is $budget_mb MB"
if [ "$bytes" -gt $((budget_mb * 1000000)) ]; then
    echo "the program exceeds its budget; docs/internals/build.md explains how to generate less code" >&2
    exit 1
fi
