"""The cluster and the bursty workload of the experiment. Both were fixed before the first run, so do not tune them to a result."""
import math
import random
from typing import NamedTuple

TENANTS = ("spark", "flink", "mpi", "service")
HOSTS = 8
PARTITION_HOSTS = HOSTS // len(TENANTS)
HOST_CPUS = 4
HOST_MEGABYTES = 1024

SEED = 2011
# Each tenant has one burst in each period.
PERIODS = 2
PERIOD_SECONDS = 120
LATEST_BURST_SECONDS = 80
MEAN_GAP_SECONDS = 3
# The size of the service between its bursts.
BASE_INSTANCES = 1


class Job(NamedTuple):
    """Work that occupies whole hosts. For the service, it is a period in which the service wants that many instances."""

    submitted_at: float
    hosts: int
    seconds: int


def generate():
    """Returns the jobs of each tenant. Every batch job fits into a static partition."""
    # Python promises the same sequence in all its versions only for this method.
    fraction = random.Random(SEED).random

    def between(lowest, highest):
        return lowest + int(fraction() * (highest - lowest + 1))

    jobs = {tenant: [] for tenant in TENANTS}
    for tenant in TENANTS:
        for period in range(PERIODS):
            time = period * PERIOD_SECONDS + fraction() * LATEST_BURST_SECONDS
            if tenant == "service":
                jobs[tenant].append(Job(round(time, 1), hosts=between(3, 4), seconds=between(20, 40)))
                continue
            for _ in range(between(3, 5)):
                jobs[tenant].append(Job(round(time, 1), hosts=between(1, PARTITION_HOSTS), seconds=between(15, 35)))
                time -= MEAN_GAP_SECONDS * math.log(1 - fraction())
    return jobs


def generate_quick():
    """Returns a few short jobs for debugging. They need more than a partition, and together more than the cluster."""
    batch = [Job(0, hosts=1, seconds=5), Job(1, hosts=2, seconds=5)]
    return {tenant: [Job(0, hosts=3, seconds=10)] if tenant == "service" else batch for tenant in TENANTS}
