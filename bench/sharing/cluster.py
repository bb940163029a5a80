"""Starts the processes of a run, and reads the state of its masters."""
import json
import os
import re
import shutil
import socket
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

import workload

# The directory for all temporary files. It is in memory, and only the run can see it.
WORK = Path("/run/sharing")
PATIENCE_SECONDS = 240
POLL_SECONDS = 0.5
CHECK_SECONDS = 5
# The ports that the agents offer. The run has a network of its own, so they are free.
FIRST_PORT = 31000
PORTS_PER_HOST = 100
# The variables of all processes and tasks. Most of the options save CPU time at the start of a JVM.
VARIABLES = {
    "TMPDIR": str(WORK / "tmp"),
    "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto -XX:-UsePerfData "
                         f"-XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote -Djava.io.tmpdir={WORK}/tmp",
    "SPARK_LOCAL_IP": "127.0.0.1",
}
# Open MPI ignores the loopback device, so the machine gets a second one, which leads nowhere.
SET_UP_NAMESPACES = f"""
mount -t tmpfs -o mode=755 none /run
mount -t tmpfs none /dev/shm
mkdir -p {WORK}/bin {WORK}/tmp
echo "127.0.0.1 localhost $*" >{WORK}/hosts
mount --bind {WORK}/hosts /etc/hosts
ip link set lo up
ip link add uplink up type veth peer name nowhere
ip link set nowhere up
ip address add 192.0.2.2/24 dev uplink
"""


def in_background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def in_parallel(function, calls):
    for thread in [in_background(function, *arguments) for arguments in calls]:
        thread.join()


def until(description, condition):
    """Returns the first true result of a condition, which may also fail because a server does not listen yet."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    problem = None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except OSError as error:
            problem = error
        time.sleep(POLL_SECONDS)
    raise TimeoutError(f"not seen: {description}") from problem


def fetch(url):
    with urllib.request.urlopen(url, timeout=60) as response:
        return json.load(response)


class Machine:
    """The computer on which all hosts of a run are simulated."""

    def __init__(self, settings):
        self.library = settings.library
        self.software = Path(settings.software)
        self.logs = Path(settings.output)
        # Fenzo distinguishes agents by their host names, and Spark's executors resolve them.
        self.hosts = [f"host{number}" for number in range(1, workload.HOSTS + 1)]
        self.variables = {**VARIABLES, "PATH": f"{WORK}/bin:{os.environ['PATH']}", "HOME": str(WORK)}
        subprocess.run(["sh", "-ec", SET_UP_NAMESPACES, "sh", socket.gethostname(), *self.hosts], check=True)
        # On the same file system, the agents can link to the program instead of copying it.
        shutil.copy(settings.program, WORK / "bin/meseta")
        self.run(["meseta", "slurm", "link", WORK / "bin"])

    def installed(self, name):
        if not (self.software / name / "complete").exists():
            raise FileNotFoundError(f"{name} is not installed; run 'cargo xtask install {name}'")
        return self.software / name

    def run(self, command, variables={}):
        """Runs a command, which must succeed, and returns its standard output."""
        result = subprocess.run(command, cwd=WORK, env=self.variables | variables, capture_output=True, text=True)
        if result.returncode != 0:
            raise RuntimeError(f"{command} has exited with status {result.returncode}:\n{result.stdout}{result.stderr}")
        return result.stdout

    def log_of(self, name):
        return self.logs / f"{name}.log"

    def start(self, name, command, variables={}, has_pipes=False):
        """Starts a process, which must not exit before the end of the run."""
        with open(self.log_of(name), "w") as log:
            streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE} if has_pipes else {"stdout": log}
            process = subprocess.Popen(command, cwd=WORK, env=self.variables | variables, stderr=log, text=True, **streams)

        def watch():
            status = process.wait()
            raise RuntimeError(f"{name} has exited with status {status}:\n{self.log_of(name).read_text()[-4000:]}")

        in_background(watch)
        return process


class Cluster:
    """A master with its agents. Each of its tenants has a role of the same name."""

    def __init__(self, machine, name, hosts, roles):
        self.machine = machine
        self.hosts = hosts
        self.roles = list(roles)
        master = f"master-{name}"
        machine.start(master, ["meseta", "master", f"--work_dir={WORK / master}", "--ip=127.0.0.1", "--port=0", "--workplace=shared"])
        log = machine.log_of(master)
        self.address = until(f"{master} listens", lambda: re.search(r"listening on \S+@(\S+)\s", log.read_text()))[1]
        for host in hosts:
            self.start_agent(host)
        until("all agents have registered", lambda: self.metrics().get("master/slaves_active") == len(hosts))
        # The job scheduler learns of the agents after the master, and sbatch refuses a job that it cannot place.
        until("the job scheduler has all agents", lambda: self.run(["sinfo", "-ho", "%D"]).strip() == str(len(hosts)))
        in_background(self.watch_tasks)

    def start_agent(self, host):
        first_port = FIRST_PORT + self.machine.hosts.index(host) * PORTS_PER_HOST
        ports = f"[{first_port}-{first_port + PORTS_PER_HOST - 1}]"
        self.machine.start(host, [
            "meseta", "agent", f"--work_dir={WORK / host}", f"--master={self.address}", "--ip=127.0.0.1", "--port=0", f"--hostname={host}",
            f"--resources=cpus:{workload.HOST_CPUS};mem:{workload.HOST_MEGABYTES};disk:4096;ports:{ports}",
            f"--executor_environment_variables={json.dumps(VARIABLES)}",
            "--gc_disk_headroom=0",
            # Cgroups would outlive the namespaces.
            "--launcher=posix", "--isolation=auto,-cgroups/all,-network/reserved_ports,-network/localhost",
        ])

    def run(self, command):
        """Runs a command of Meseta or Slurm for this cluster."""
        return self.machine.run(command, {"MESOS_MASTER": self.address})

    def allocation(self):
        """Returns the CPUs of each tenant's tasks. Open offers do not count."""
        cpus = {role["name"]: role["allocated"].get("cpus", 0) for role in fetch(f"http://{self.address}/roles")["roles"]}
        return {role: cpus.get(role, 0) for role in self.roles}

    def metrics(self):
        return fetch(f"http://{self.address}/metrics/snapshot")

    def check_tasks(self):
        """Fails if any task has failed. Its scheduler would replace the task, and the result would be wrong."""
        metrics = self.metrics()
        if metrics["master/tasks_failed"] or metrics["master/tasks_error"]:
            tasks = fetch(f"http://{self.address}/tasks")["tasks"]
            failures = {task["id"]: task["statuses"][-1:] for task in tasks if task["state"] in ("TASK_FAILED", "TASK_ERROR")}
            raise RuntimeError(f"a task of {' or '.join(self.roles)} has failed: {failures}")

    def watch_tasks(self):
        while True:
            time.sleep(CHECK_SECONDS)
            self.check_tasks()
