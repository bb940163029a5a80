#!/usr/bin/env -S python3 -B
"""report.py DIRECTORY: compares the two runs in a directory, and writes summary.json and sharing.svg there."""
import json
import statistics
import sys
from pathlib import Path

import chart
from workload import HOST_CPUS

SUMMARY = "summary.json"
PICTURE = "sharing.svg"


def periods(run, start, end):
    """Yields the seconds between two moments for which each sample holds, with its CPUs."""
    ends = [sample["at"] for sample in run["samples"][1:]] + [run["seconds"]]
    for sample, next_at in zip(run["samples"], ends):
        yield max(0, min(next_at, end) - max(sample["at"], start)), sample["cpus"]


def mean_completion_seconds(run, tenant):
    return statistics.mean(job["ended_at"] - job["submitted_at"] for job in run["jobs"] if job["tenant"] == tenant)


def service_in_bursts(run):
    """Returns the percentage of the wanted instance-seconds that the service had during its bursts, and the time below its size."""
    wanted = 0
    allocated = 0
    seconds_below = 0
    for job in (job for job in run["jobs"] if job["tenant"] == "service"):
        for seconds, cpus in periods(run, job["submitted_at"], job["submitted_at"] + job["seconds"]):
            instances = min(cpus["service"] / HOST_CPUS, job["hosts"])
            wanted += seconds * job["hosts"]
            allocated += seconds * instances
            seconds_below += seconds if instances < job["hosts"] else 0
    return 100 * allocated / wanted, seconds_below


def compare(tenant, static, shared):
    """Returns a tenant's results. A gain above 1 means that the shared cluster has served the tenant better."""
    if tenant == "service":
        before, below_before = service_in_bursts(static)
        after, below_after = service_in_bursts(shared)
        return {
            "measure": "wanted instances in bursts", "unit": "%", "static": round(before, 1), "shared": round(after, 1),
            "gain": round(after / before, 2),
            "seconds_below_wanted_size": {"static": round(below_before), "shared": round(below_after)},
        }
    before = mean_completion_seconds(static, tenant)
    after = mean_completion_seconds(shared, tenant)
    return {"measure": "mean job time", "unit": "s", "static": round(before, 1), "shared": round(after, 1), "gain": round(before / after, 2)}


def describe(run):
    return {"last_job_ended_at": max(job["ended_at"] for job in run["jobs"])}


def remove(directory):
    for name in SUMMARY, PICTURE:
        (directory / name).unlink(missing_ok=True)


def write(directory):
    paths = [directory / layout / "measurements.json" for layout in ("static", "shared")]
    runs = [json.loads(path.read_text()) for path in paths if path.exists()]
    if len(runs) < len(paths) or any(runs[0][key] != runs[1][key] for key in ("workload", "program")):
        print(f"no comparison: {directory} lacks the other run of this workload and program")
        return
    static, shared = runs
    tenants = {tenant: compare(tenant, static, shared) for tenant in static["workload"]}
    summary = {"tenants": tenants, "static": describe(static), "shared": describe(shared)}
    (directory / SUMMARY).write_text(json.dumps(summary, indent=2) + "\n")
    (directory / PICTURE).write_text(chart.draw(static, shared, tenants))
    for tenant, result in tenants.items():
        print(f"{tenant:8} gain {result['gain']:.2f}   {chart.change(result)}")
    print(f"the results are in {directory}")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
