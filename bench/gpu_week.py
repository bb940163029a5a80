#!/usr/bin/env python3
"""Prints a week of a lab with 16 servers of 8 GPUs and four teams, as a workload for `meseta cluster simulate`.

Usage: gpu_week.py [SEED]. BENCHMARKS.md has the whole command, and the results. The mix is invented, not recorded.
"""

import json
import random
import sys

HOUR = 3600
DAY = 24 * HOUR
WEEK = 7 * DAY
TEAMS = ["vision", "speech", "language", "robots"]
# Each team has two days in which it submits nothing but scavengers.
QUIET_DAYS = {"vision": (0, 1), "speech": (2, 3), "language": (4, 5), "robots": (5, 6)}
# Meseta's default for one GPU of a server with 128 CPUs and 1 TB.
CPUS_PER_GPU = 14
MEM_PER_GPU = 115_000

rng = random.Random(int(sys.argv[1]) if len(sys.argv) > 1 else 1)


def job(team, submitted, hours, gpus, queue_class="normal", limit_hours=None, **fields):
    """Prints one job. Unless the caller knows better, its user overestimates the run time up to three times."""
    line = {
        "submitted": round(submitted),
        "run_time": round(hours * HOUR),
        "cpus": CPUS_PER_GPU * gpus,
        "mem": MEM_PER_GPU * gpus,
        "gpus": gpus,
        "team": team,
        "user": f"{team}{rng.randrange(3)}",
        "class": queue_class,
    }
    if queue_class != "service":
        line["time_limit"] = round((limit_hours or hours * rng.uniform(1.1, 3)) * HOUR)
    print(json.dumps(line | fields))


def working_hours(team, per_day):
    """Yields times between 8:00 and 20:00 on the days on which a team works."""
    for day in range(7):
        if day not in QUIET_DAYS[team]:
            for _ in range(per_day):
                yield day * DAY + rng.uniform(8, 20) * HOUR


for team in TEAMS:
    # Two models are served all week, and a third one from some day on.
    for start in 0, 0, rng.uniform(0, 4 * DAY):
        job(team, start, (WEEK - start) / HOUR, 1, "service")
    # Notebooks.
    for time in working_hours(team, 6):
        job(team, time, rng.uniform(1, 8), 1, limit_hours=8)
    # Training on a part of a server, on a whole one, and on two.
    for time in working_hours(team, 8):
        job(team, time, rng.uniform(1, 10), rng.choice([1, 2, 4]))
    for time in working_hours(team, 4):
        job(team, time, rng.uniform(2, 16), 8)
    for time in working_hours(team, 1):
        job(team, time, rng.uniform(2, 12), 8, nodes=2)
    # The preparation of data, without GPUs.
    for time in working_hours(team, 10):
        job(team, time, rng.uniform(0.5, 4), 0, cpus=8, mem=32_000)
    # A sweep on each day.
    for day in range(7):
        time = (day + rng.random()) * DAY
        gpus = rng.choice([1, 2])
        for _ in range(90 // gpus):
            job(team, time, rng.uniform(1, 5), gpus, "scavenger")
