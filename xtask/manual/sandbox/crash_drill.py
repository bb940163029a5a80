"""crash_drill.py SEED [ROUNDS]: kills agents while services change. Runs inside run.sh, as root.

A client on each host checks that a virtual address leaves an unready or dead instance within two seconds. At the end,
nothing of the services may remain on any host. The seed selects the faults and their delays, but not the placement.
"""

import ctypes
import os
import random
import re
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from three_hosts import HOSTS, POLL_SECS, Cluster, run, wait_until

DEFAULT_ROUNDS = 16
LIMIT_SECS = 2
# Each fault lasts longer than the limit, so that its repair cannot hide a violation.
FAULT_SECS = 3
# The steps of an attachment take only milliseconds, so most kills follow closely on a change in the kernel.
KILL_DELAYS_SECS = [0, 0.005, 0.02, 0.1, 0.5]
# A command may affect no container of a host.
CHANGE_TIMEOUT_SECS = 3
MONITORS = ["ip monitor link", "stdbuf -oL nft monitor"]
RECOVERY_SECS = 0.8
CLEANUP_SECS = 30
REQUEST_INTERVAL_SECS = 0.05
# Shorter than the first retransmission, so that a lost packet counts as a failure.
CONNECT_TIMEOUT_SECS = 0.5
WEB_INSTANCES = 4
NAMES = [name for job in ["web", "churn"] for name in [job, f"{job}-0", f"{job}-1", f"tasks.{job}"]]

CHECKS = ['http = "/ready"', 'command = "test -e ready"']
SERVICE = """
name = "drill/{name}"
type = "service"
image = "busybox"
network = "cluster"
resources = {{ cpus = 0.05, mem = "64MB" }}
command = "cat /proc/sys/kernel/random/uuid >id; echo >ready; exec busybox httpd -f -p 80 -r {name}"
readiness = {{ {check}, interval = "200ms" }}
restart = {{ max_delay = "1s" }}
{fields}
"""

# Commands that list the state of a host. Learned neighbors expire by themselves.
INVENTORY = {
    "link": "ip -brief link",
    "address": "ip -brief address | sed 's/ fe80.*//'",
    "route": "ip -4 route show table all; ip rule",
    "neighbor": "ip neighbor show nud permanent; bridge fdb | sed -n '/ dst /p'",
    "rule": "nft --stateless list ruleset",
    "mount": r"sed -n '\|/tmp/agent-{host}|p' /proc/mounts | cut -d ' ' -f 2,3",
    "file": "find /tmp/agent-{host}/{{changes,provisioner,run}} -maxdepth 2 -regex '.*-.*-.*-.*-.*' || true",
}


def submit(name, fields, check=CHECKS[0]):
    Path(f"{name}.toml").write_text(SERVICE.format(name=name, fields=fields, check=check))
    run(f"meseta submit {name}.toml")


def remove(name):
    run(f"meseta stop drill/{name} --wait; meseta job rm drill/{name}")


def processes(pattern):
    found = subprocess.run(["pgrep", "--full", pattern], capture_output=True, text=True)
    return [int(pid) for pid in found.stdout.split()]


@dataclass
class Instance:
    id: str
    host: str
    pid: int
    executor: int
    sandbox: Path


def instances(name):
    """Finds the processes of a service without the help of the cluster, which may have lost some."""
    found = []
    sandboxes = {path.read_text(): path.parent for path in Path("/tmp").glob("agent-*/slaves/*/*/*/*/*/runs/*-*/id")}
    servers = processes(f"^busybox httpd .* {name}$")
    for pid in servers:
        # The server forks for each request.
        with suppress(FileNotFoundError, ProcessLookupError, KeyError):
            parent = int(re.search(r"PPid:\s(\d+)", Path(f"/proc/{pid}/status").read_text())[1])
            identity = Path(f"/proc/{pid}/cwd/id").read_text()
            sandbox = sandboxes[identity]
            if parent not in servers:
                found.append(Instance(identity, sandbox.parts[2].removeprefix("agent-"), pid, parent, sandbox))
    return found


@dataclass
class Reply:
    sent_at: float
    # None if the request has failed.
    instance: str | None
    error: OSError | None = None


def request(address):
    sent_at = time.monotonic()
    try:
        with socket.create_connection((address, 80), timeout=CONNECT_TIMEOUT_SECS) as stream:
            stream.settimeout(10)
            stream.sendall(b"GET /id HTTP/1.0\r\n\r\n")
            return Reply(sent_at, stream.makefile().read().partition("\n\n")[2] or None)
    except OSError as error:
        return Reply(sent_at, None, error)


class Client:
    """Uses the network from within a container."""

    def __init__(self, container):
        self.host = container.host
        self.namespace = f"/proc/{container.pid}/ns/net"
        self.replies = []
        self.has_ended = threading.Event()

    def resolve(self, name):
        lookup = f"busybox nslookup -type=a {name}.drill.default.meseta.internal 127.0.0.11"
        answer = run(f"nsenter --net={self.namespace} {lookup} 2>&1 || true")
        addresses = re.findall(r"^Address: ([\d.]+)$", answer, re.MULTILINE)
        assert "timed out" not in answer, f"{self.host} does not answer a query for {name}"
        return sorted(addresses)

    def call(self, address):
        with open(self.namespace) as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
        while not self.has_ended.wait(REQUEST_INTERVAL_SECS):
            self.replies.append(request(address))

    def reached(self, since):
        return {reply.instance for reply in self.replies if reply.sent_at > since}

    def misled(self, instance, since):
        """Returns the requests that have still reached the instance, or have failed."""
        return [reply for reply in self.replies if reply.sent_at > since and reply.instance in [instance.id, None]]


def inventory(clients):
    found = set()
    for host in HOSTS:
        for kind, command in INVENTORY.items():
            lines = run(f"nsenter --net=/run/netns/{host} bash -e <<'END'\n{command.format(host=host)}\nEND")
            found |= {f"{host} {kind}: {line.strip()}" for line in lines.splitlines()}
    for client in clients:
        found |= {f"{client.host} name: {name}" for name in NAMES if client.resolve(name)}
    return found | {f"process: {instance}" for instance in instances("(web|churn)")}


def assert_returns_to(baseline, clients):
    deadline = time.monotonic() + CLEANUP_SECS
    while (current := inventory(clients)) != baseline:
        lines = [f"{'left over' if line in current else 'missing'}: {line}" for line in sorted(current ^ baseline)]
        assert time.monotonic() < deadline, "\n".join(lines)
        time.sleep(POLL_SECS)


class Drill:
    """The clients call the service `web`, while the service `churn` keeps the agents busy with containers."""

    def __init__(self, cluster, clients, seed):
        self.cluster = cluster
        self.clients = clients
        self.random = random.Random(seed)
        self.churn_instances = 0

    def resize_churn(self, count):
        if count == 0:
            run("meseta stop drill/churn")
        elif self.churn_instances == 0:
            ports = "ports = [{ container_port = 80, service_port = 8001, on_host = true }]"
            submit("churn", f"instances = {count}\n{ports}")
        else:
            run(f"meseta scale drill/churn {count}")
        self.churn_instances = count

    def settle(self):
        since = time.monotonic()

        def is_served():
            expected = {instance.id for instance in instances("web")}
            return len(expected) == WEB_INSTANCES and all(expected <= one.reached(since) for one in self.clients)

        wait_until("every client reaches every instance", is_served)
        wait_until("churn has its size", lambda: len(instances("churn")) == self.churn_instances)

    def play_round(self):
        victim = self.random.choice(sorted(instances("web"), key=lambda instance: instance.host))
        hosts = self.random.choice([[victim.host], [self.random.choice(HOSTS)], HOSTS])
        killed = self.random.choice([["agent"]] * 4 + [["network"], ["agent", "network"]])
        fault = self.random.choice(["unready", "unready", "executor", "task"])
        count = self.random.choice([count for count in [0, 1, 3, 6] if count != self.churn_instances])
        print(time.strftime("%T"), f"churn to {count}, kill {killed} of {hosts}, {fault} on {victim.host}", flush=True)

        monitor = self.random.choice(MONITORS)
        pause = self.random.uniform(0, self.random.choice(KILL_DELAYS_SECS))
        with ThreadPoolExecutor() as pool:
            kills = [pool.submit(self.kill_after_change, host, killed, monitor, pause) for host in hosts]
            self.resize_churn(count)
            for kill in kills:
                kill.result()
        # A host without both processes follows no changes: see docs/jobs/networks.md.
        clients = [client for client in self.clients if len(killed) == 1 or client.host not in hosts]
        delay = measure(victim, fault, clients)
        print(f"  withdrawn from {len(clients)} clients after {delay:.2f} s", flush=True)
        assert delay <= LIMIT_SECS
        if "agent" in killed:
            self.restart(hosts)
        self.settle()
        if count == 0:
            remove("churn")

    def kill_after_change(self, host, killed, monitor, pause):
        with subprocess.Popen(f"nsenter --net=/run/netns/{host} {monitor}".split(), stdout=subprocess.PIPE) as changes:
            try:
                select.select([changes.stdout], [], [], CHANGE_TIMEOUT_SECS)
                time.sleep(pause)
                self.kill(host, killed)
            finally:
                changes.kill()

    def kill(self, host, killed):
        if "agent" in killed:
            self.cluster.agents[host].kill()
            self.cluster.agents[host].wait()
        if "network" in killed:
            [pid] = processes(f"^meseta network-process /tmp/agent-{host}")
            os.kill(pid, signal.SIGKILL)

    def restart(self, hosts):
        """Kills each agent once more while it recovers, and then starts it for good."""
        for host in hosts:
            self.cluster.spawn_agent(host)
            time.sleep(self.random.uniform(0, RECOVERY_SECS))
            self.kill(host, ["agent"])
            self.cluster.spawn_agent(host)
        for host in hosts:
            self.cluster.wait_for_agent(host)


def measure(victim, fault, clients):
    """Breaks an instance, and returns the time until the last of the clients has stopped being led to it."""
    since = time.monotonic()
    if fault == "unready":
        (victim.sandbox / "ready").unlink()
    else:
        os.kill(victim.executor if fault == "executor" else victim.pid, signal.SIGKILL)
    time.sleep(FAULT_SECS)
    wait_until("the clients are active", lambda: all(client.reached(since + FAULT_SECS) for client in clients))
    delay = max((reply.sent_at - since for client in clients for reply in client.misled(victim, since)), default=0)
    for client in clients:
        for reply in client.misled(victim, since + LIMIT_SECS):
            print(f"  {client.host} after {reply.sent_at - since:.2f} s: {reply}", flush=True)
    (victim.sandbox / "ready").touch()
    return delay


def prove_checks(drill, baseline):
    """Asserts that the checks detect a running service, and a virtual address that follows no changes."""
    additions = inventory(drill.clients) - baseline
    for kind in ["link", "address", "route", "rule", "mount", "file", "name", "process"]:
        assert any(f"{kind}: " in line for line in additions), f"the inventory misses each {kind}"
    victim = instances("web")[0]
    [pid] = processes(f"^meseta network-process /tmp/agent-{victim.host}")
    print(f"freeze the network process of {victim.host}, which must cause late replies", flush=True)
    os.kill(pid, signal.SIGSTOP)
    delay = measure(victim, "unready", drill.clients)
    os.kill(pid, signal.SIGCONT)
    assert delay > LIMIT_SECS, "the clients miss a frozen host"
    drill.settle()


def disturb(cluster, seed, rounds):
    submit("client", 'every_agent = true\nports = [{ container_port = 80 }]')
    run("meseta wait drill/client")
    clients = [Client(container) for container in instances("client")]
    assert len(clients) == len(HOSTS)
    wait_until("the hosts have met", lambda: all(len(one.resolve("tasks.client")) == len(HOSTS) for one in clients))
    baseline = inventory(clients)

    submit("web", f"instances = {WEB_INSTANCES}\nports = [{{ container_port = 80 }}]", CHECKS[seed % len(CHECKS)])
    run("meseta wait drill/web")
    for client in clients:
        threading.Thread(target=client.call, args=client.resolve("web"), daemon=True).start()
    drill = Drill(cluster, clients, seed)
    drill.settle()
    prove_checks(drill, baseline)
    for _ in range(rounds):
        drill.play_round()
    for client in clients:
        client.has_ended.set()
    remove("web")
    if drill.churn_instances > 0:
        remove("churn")
    assert_returns_to(baseline, clients)


def main():
    seed = int(sys.argv[1])
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else DEFAULT_ROUNDS
    print(f"seed {seed}", flush=True)
    cluster = Cluster()
    try:
        for host in HOSTS:
            cluster.start_master(host)
        for host in HOSTS:
            cluster.start_agent(host)
        unused = inventory([])
        disturb(cluster, seed, rounds)
    except BaseException:
        subprocess.run("tail -n 15 /tmp/agent-*.log; meseta status drill/web; meseta status drill/churn", shell=True)
        raise
    finally:
        # Only a running agent can remove the cgroups of its tasks.
        for host, agent in cluster.agents.items():
            if agent.poll() is not None:
                cluster.start_agent(host)
        cluster.stop()
    assert_returns_to(unused, [])


if __name__ == "__main__":
    main()
