"""A cluster of three hosts for the drills that run inside run.sh, as root.

Each host is a network namespace with a master and an agent. The first host is the namespace of this process.
"""

import json
import os
import signal
import subprocess
import time
from pathlib import Path

HOSTS = ["10.77.0.1", "10.77.0.2", "10.77.0.3"]
TIMEOUT_SECS = 150
POLL_SECS = 0.2


def run(command):
    result = subprocess.run(["bash", "-ec", command], capture_output=True, text=True, timeout=TIMEOUT_SECS)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
    return result.stdout


def wait_until(description, condition):
    deadline = time.monotonic() + TIMEOUT_SECS
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {description}"
        time.sleep(POLL_SECS)


def running_tasks(job):
    tasks = json.loads(run(f"meseta status {job} -o json"))["tasks"]
    return [task for task in tasks if task["state"] == "TASK_RUNNING"]


class Cluster:
    def __init__(self):
        self.masters = {}
        self.agents = {}
        run(f"ip link add eth0 address 02:00:00:00:00:01 type bridge; ip netns attach {HOSTS[0]} $$")
        for host in HOSTS[1:]:
            run(f"ip netns add {host}; ip link add v{host} up master eth0 type veth peer name eth0 netns {host}")
        for host in HOSTS:
            for words in ["link set lo up", f"address add {host}/24 dev eth0", "link set eth0 up"]:
                run(f"ip -n {host} {words}")
        os.environ["MESOS_MASTER"] = ",".join(f"{host}:5050" for host in HOSTS)

    def start(self, kind, host, flags):
        command = f"nsenter --net=/run/netns/{host} meseta {kind} --ip={host} --work_dir=/tmp/{kind}-{host} {flags}"
        with open(f"/tmp/{kind}-{host}.log", "a") as log:
            return subprocess.Popen(command.split(), stdout=log, stderr=log)

    def token(self, kind):
        path = Path(f"/tmp/master-{HOSTS[0]}/security/{kind}_token")
        wait_until(f"{path} exists", path.exists)
        return f"--join_token={path}"

    def start_master(self, host):
        peers = ",".join(f"{number}={peer}:5050" for number, peer in enumerate(HOSTS, 1))
        token = "" if host == HOSTS[0] else self.token("master")
        self.masters[host] = self.start("master", host, f"--id={HOSTS.index(host) + 1} --peers={peers} {token}")

    def start_agent(self, host, flags=""):
        self.spawn_agent(host, flags)
        self.wait_for_agent(host)

    def spawn_agent(self, host, flags=""):
        self.agents[host] = self.start("agent", host, f"--hostname={host} --allow_unencrypted_network {self.token('agent')} {flags}")

    def wait_for_agent(self, host):
        run(f"curl -skf --retry 100 --retry-delay 1 --retry-all-errors https://{host}:5051/ready")

    def stop(self):
        # An agent that shuts down removes the cgroups of its tasks.
        for agent in self.agents.values():
            agent.send_signal(signal.SIGUSR1)
        for agent in self.agents.values():
            agent.wait(TIMEOUT_SECS)
