#!/usr/bin/env python3
"""Runs each scenario on Docker Compose and on Meseta, and fails unless differences.toml explains exactly what differs.

Needs root, docker-compose, and Debian's packages docker.io, busybox-static, iptables and nftables.
"""
import argparse
import os
import re
import sys

sys.path.append(os.path.dirname(sys.path[0]))

import differences
from observe import observe
from scenarios import SCENARIOS


def find_problems(name, of_docker, of_meseta, entries):
    """Returns the differing lines that no pattern explains, the patterns that explain nothing, and missing warnings."""
    errors = [result["error"] + result["transcript"] for result in [of_docker, of_meseta] if result["error"]]
    if errors:
        return errors
    changed = []
    for label, expected in of_docker["observations"].items():
        actual = of_meseta["observations"][label]
        if actual != expected:
            changed.append(f"{label}: docker {expected!r}, meseta {actual!r}")
    patterns = [pattern for difference in entries for pattern in difference["lines"][name]]
    problems = [line for line in changed if not any(re.fullmatch(pattern, line) for pattern in patterns)]
    for pattern in patterns:
        if not any(re.fullmatch(pattern, line) for line in changed):
            problems.append(f"no longer differs: {pattern}")
    for difference in entries:
        if not difference.get("harmless") and not re.search(difference["warning"], of_meseta["transcript"]):
            problems.append(f"lacks the warning: {difference['warning']}")
    return problems


def report(of_docker, of_meseta):
    """Prints the problems of all scenarios, and returns whether there are none."""
    entries = {name: [] for name in SCENARIOS}
    for difference in differences.read("compose"):
        for name in difference.get("lines", {}):
            entries[name].append(difference)
    failures = 0
    for name in of_meseta:
        problems = find_problems(name, of_docker[name], of_meseta[name], entries[name])
        if problems:
            failures += 1
            print(f"FAILED {name}", *problems, sep="\n    ")
    known = sum(bool(entries[name]) for name in of_meseta)
    print(f"{len(of_meseta)} scenarios, {known} with known differences, {failures} failed")
    return failures == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath, help="the path of meseta")
    parser.add_argument("compose", type=os.path.abspath, help="the path of docker-compose")
    parser.add_argument("words", nargs="*", default=[""], help="run only the scenarios whose names contain one of these")
    arguments = parser.parse_args()
    names = [name for name in SCENARIOS if any(word in name for word in arguments.words)]
    if not names:
        parser.error("no scenario has such a name")
    differences.require_current_page("compose")
    of_docker = observe("docker", arguments.compose, names)
    of_meseta = observe("meseta", arguments.program, names)
    sys.exit(0 if report(of_docker, of_meseta) else 1)


if __name__ == "__main__":
    main()
