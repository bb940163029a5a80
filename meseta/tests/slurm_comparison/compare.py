#!/usr/bin/env python3
"""Runs each scenario on Slurm and on Meseta, and fails unless differences.toml explains exactly the lines that differ.

Needs root, cgroup v1, and Debian's packages slurmctld, slurmd, slurmdbd, mariadb-server-core and mariadb-client-core.
"""
import argparse
import difflib
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor

sys.path.append(os.path.dirname(sys.path[0]))

import differences
import manual
import sites


def read_scenarios():
    """Returns the scripts by their names. A line `## NAME` starts a scenario."""
    scenarios = {}
    for path in sorted(sites.HERE.glob("scenarios/*.sh")):
        for section in re.split("^## ", path.read_text(), flags=re.MULTILINE)[1:]:
            name, script = section.split("\n", 1)
            assert name not in scenarios, f"two scenarios are named {name}"
            scenarios[name] = script
    return scenarios


def comparable_lines(output):
    """Numbers the jobs in the order of their appearance, with names as wide as their IDs."""
    names = {}
    job_id = rf"(?<!\d){sites.FIRST_JOB // 1000}\d\d\d(?!\d)"
    return re.sub(job_id, lambda found: names.setdefault(found[0], f"JOB{len(names) + 1:02}"), output).splitlines()


def find_problems(of_slurm, of_meseta, patterns):
    """Returns the differing lines that no pattern explains, and the patterns that explain nothing."""
    if not of_slurm or re.search(r"^(bash|timeout): |command not found", of_slurm, re.MULTILINE):
        return [f"the scenario does not work on Slurm: {of_slurm!r}"]
    lines = difflib.ndiff(comparable_lines(of_slurm), comparable_lines(of_meseta))
    changed = [line.replace("-", "slurm:", 1) if line[0] == "-" else line.replace("+", "meseta:", 1) for line in lines if line[0] in "+-"]
    unexplained = [line for line in changed if not any(re.fullmatch(pattern, line) for pattern in patterns)]
    unused = [pattern for pattern in patterns if not any(re.fullmatch(pattern, line) for line in changed)]
    return unexplained + [f"no longer differs: {pattern}" for pattern in unused]


def report(of_slurm, of_meseta):
    """Prints the problems of all scenarios, and returns whether there are none."""
    patterns = {name: [] for name in read_scenarios()}
    for difference in differences.read("slurm"):
        for name, lines in difference.get("lines", {}).items():
            patterns[name] += lines
    failures = 0
    for name in of_meseta:
        problems = find_problems(of_slurm[name], of_meseta[name], patterns[name])
        if problems:
            failures += 1
            print(f"FAILED {name}", *problems, sep="\n    ")
    known = sum(bool(patterns[name]) for name in of_meseta)
    print(f"{len(of_meseta)} scenarios, {known} with known differences, {failures} failed")
    return failures == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath, help="the path of meseta")
    parser.add_argument("words", nargs="*", default=[""], help="run only the scenarios whose names contain one of these")
    arguments = parser.parse_args()
    scenarios = {name: script for name, script in read_scenarios().items() if any(word in name for word in arguments.words)}
    if not scenarios:
        parser.error("no scenario has such a name")
    differences.require_current_page("slurm")
    manual.require_current_record()
    texts = [*read_scenarios().values(), *(difference["text"] for difference in differences.read("slurm"))]
    if missing := manual.uncovered("\n".join(texts)):
        sys.exit(f"Slurm's manual has variables without a scenario or a known difference: {', '.join(missing)}")
    with ThreadPoolExecutor() as pool:
        of_slurm = pool.submit(sites.observe, scenarios)
        of_meseta = pool.submit(sites.observe, scenarios, arguments.program)
    sys.exit(0 if report(of_slurm.result(), of_meseta.result()) else 1)


if __name__ == "__main__":
    main()
