"""Runs scenarios on one system, in namespaces whose end removes all its processes, mounts and networks."""

import json
import os
import subprocess
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from registry import HOST, Registry
from scenarios import SCENARIOS
from systems import SCRATCH, Docker, Meseta

# The shell remains as process 1, and reaps orphans.
PREPARATION = f"""set -e
for directory in /run /opt /etc/docker; do [ ! -d $directory ] || mount -t tmpfs -o mode=755 none $directory; done
mkdir {SCRATCH}
ip link set lo up
ip link add outside type bridge
ip address add {HOST}/24 dev outside
ip link set outside up
ip route add default dev outside
"$@"
exit
"""
CONCURRENT_SCENARIOS = 3


def observe(system, program, names):
    """Returns the observations, the transcript and any error of each scenario."""
    with tempfile.TemporaryDirectory(prefix="compose-") as disk:
        os.chmod(disk, 0o755)
        unshare = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", PREPARATION, "init"]
        try:
            return json.loads(subprocess.check_output([*unshare, sys.executable, "-B", __file__, system, program, disk, *names]))
        finally:
            remove_cgroups(Path(disk).name)


def remove_cgroups(name):
    root = Path("/sys/fs/cgroup")
    for top in [*root.glob(f"{name}*"), *root.glob(f"*/{name}*")]:
        for path, _, _ in os.walk(top, topdown=False):
            os.rmdir(path)


def play(project, scenario):
    error = None
    try:
        scenario(project)
        project.remove()
    except Exception:
        error = traceback.format_exc()
    return {"observations": project.observations, "transcript": project.transcript, "error": error}


def main(system_name, program, disk, *names):
    system = {"docker": Docker, "meseta": Meseta}[system_name]
    registry = Registry()
    try:
        system.start(program, registry, Path(disk))
    except TimeoutError:
        sys.exit("".join(log.read_text() for log in SCRATCH.glob("*.log")))
    with ThreadPoolExecutor(CONCURRENT_SCENARIOS) as pool:
        results = pool.map(lambda name: play(system(name, registry), SCENARIOS[name]), names)
        print(json.dumps(dict(zip(names, results))))


if __name__ == "__main__":
    main(*sys.argv[1:])
