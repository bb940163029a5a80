"""One run of the workload, which run.py starts in namespaces of its own.

The kernel removes all processes, ports and temporary files of those namespaces when the run exits. So the run stops nothing
itself, and any exception in any thread simply ends it.
"""
import hashlib
import json
import os
import shutil
import signal
import sys
import threading
import time
import traceback
from pathlib import Path
from typing import NamedTuple

import workload
from cluster import WORK, Cluster, Machine, in_background, in_parallel, until
from tenants import KINDS

LAYOUTS = ("static", "shared")
SAMPLE_SECONDS = 1
# A run that takes longer than this hangs.
DEADLINE_SECONDS = 1200


class Settings(NamedTuple):
    layout: str
    tenants: list[str]
    is_quick: bool
    program: str
    library: str
    # The directory of the software from xtask/install.
    software: str
    # The directory for the measurements and the logs.
    output: str


def command_for(settings):
    """Returns the command of a run, which the kernel kills if the calling process dies."""
    namespaces = ["unshare", "--pid", "--net", "--mount-proc", "--kill-child"]
    # The shell stays as process 1, and reaps orphans.
    init = ["sh", "-c", '"$@"; exit', "sh"]
    return ["setpriv", "--pdeathsig=KILL", *namespaces, *init, sys.executable, "-B", __file__, json.dumps(settings._asdict())]


class Replay:
    def __init__(self, settings):
        self.settings = settings
        jobs = workload.generate_quick() if settings.is_quick else workload.generate()
        self.jobs = {name: jobs[name] for name in settings.tenants}
        self.clusters = []
        self.tenants = {}
        self.samples = []
        self.outcomes = []
        self.started_at = time.monotonic()

    def now(self):
        return time.monotonic() - self.started_at

    def sleep_until(self, moment):
        time.sleep(max(0, moment - self.now()))

    def log(self, text):
        sys.stderr.write(f"{self.settings.layout} {self.now():5.0f} s: {text}\n")

    def set_up(self):
        """Starts the clusters and the tenants, and waits until each tenant has shown that it works."""
        machine = Machine(self.settings)
        hosts = machine.hosts
        if self.settings.layout == "shared":
            self.clusters = [Cluster(machine, "shared", hosts, self.jobs)]
        else:
            size = workload.PARTITION_HOSTS
            self.clusters = [Cluster(machine, name, hosts[index * size:][:size], [name]) for index, name in enumerate(self.jobs)]
        self.log("the agents have registered")
        for cluster in self.clusters:
            for name in cluster.roles:
                self.tenants[name] = KINDS[name](machine, cluster)
        for name, tenant in self.tenants.items():
            tenant.warm_up()
            self.log(f"{name} works")
        idle = {name: tenant.IDLE_HOSTS * workload.HOST_CPUS for name, tenant in self.tenants.items()}
        until("the tenants have released their hosts", lambda: self.allocation() == idle)

    def allocation(self):
        return {role: cpus for cluster in self.clusters for role, cpus in cluster.allocation().items()}

    def sample(self):
        while True:
            self.samples.append({"at": round(self.now(), 1), "cpus": self.allocation()})
            time.sleep(SAMPLE_SECONDS - self.now() % SAMPLE_SECONDS)

    def run_job(self, name, job):
        self.sleep_until(job.submitted_at)
        self.tenants[name].run(job)
        self.outcomes.append({"tenant": name, **job._asdict(), "ended_at": round(self.now(), 1)})
        self.log(f"{name}: {job} has ended")

    def measure(self):
        """Replays the workload, and returns the measurements."""
        self.log("the workload starts")
        self.started_at = time.monotonic()
        in_background(self.sample)
        in_parallel(self.run_job, [(name, job) for name, jobs in self.jobs.items() for job in jobs])
        seconds = 0 if self.settings.is_quick else workload.PERIODS * workload.PERIOD_SECONDS
        self.sleep_until(seconds)
        for cluster in self.clusters:
            cluster.check_tasks()
        return {
            "workload": self.jobs,
            "seconds": round(self.now(), 1),
            "program": hashlib.sha256((WORK / "bin/meseta").read_bytes()).hexdigest(),
            "jobs": self.outcomes,
            "samples": list(self.samples),
        }


def save_output_of_tasks(output):
    for directory, _, names in os.walk(WORK):
        for name in {"stdout", "stderr"}.intersection(names):
            source = Path(directory, name)
            copy = output / "tasks" / source.relative_to(WORK)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source, copy)


def main():
    settings = Settings(**json.loads(sys.argv[1]))
    output = Path(settings.output)
    exiting = threading.Lock()

    def finish(error=None):
        exiting.acquire()
        try:
            if error:
                traceback.print_exception(error)
            save_output_of_tasks(output)
        finally:
            os._exit(1 if error else 0)

    threading.excepthook = lambda failure: finish(failure.exc_value)
    signal.signal(signal.SIGALRM, lambda *_: finish(TimeoutError(f"the run has not ended within {DEADLINE_SECONDS} s")))
    signal.alarm(DEADLINE_SECONDS)
    try:
        replay = Replay(settings)
        replay.set_up()
        (output / "measurements.json").write_text(json.dumps(replay.measure()) + "\n")
    except Exception as error:
        finish(error)
    finish()


if __name__ == "__main__":
    main()
