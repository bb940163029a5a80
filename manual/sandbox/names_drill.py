"""Checks names and virtual addresses on three hosts while daemons are killed. Runs inside run.sh, as root.

The first host has the master and a client. Each of the others has an instance of a web server.
"""

import os
import shutil
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

from shop_drill import HOSTS, Cluster, run, wait_until

CLIENT = f"""
name = "shop/client"
type = "service"
image = "busybox"
network = "cluster"
command = "exec sleep 4141"
kill_grace = "0s"
constraints = ["hostname IS {HOSTS[0]}"]
"""
WEB = f"""
name = "shop/web"
type = "service"
instances = 2
image = "busybox"
network = "cluster"
command = "cd $MESOS_SANDBOX; echo $HOST >index.html; touch ready; exec busybox httpd -f -p 80 -r $HOST"
ports = [{{ container_port = 80 }}]
readiness = {{ http = "/ready", interval = "200ms" }}
discovery = {{ aliases = ["shop_web"] }}
constraints = ["hostname UNLIKE {HOSTS[0]}", "hostname UNIQUE"]
"""
# With this many requests, the chance of missing one of two instances is negligible.
REQUESTS = 30


def processes(pattern):
    return [int(pid) for pid in subprocess.run(["pgrep", "-f", pattern], capture_output=True).stdout.split()]


def server(host):
    return processes(f"^busybox httpd .* {host}")[0]


def network_processes(host):
    return processes(f"^meseta network-process /tmp/agent-{host}")


def in_client(command):
    """Runs a program of the host with the network and the resolver of the client."""
    [pid] = processes("^sleep 4141")
    shutil.copy(f"/proc/{pid}/root/etc/resolv.conf", "resolv.conf")
    script = f"mount --bind resolv.conf /etc/resolv.conf; {command}"
    return run(f"nsenter --net --target {pid} unshare --mount sh -c '{script}'").split()


def responders():
    return set(in_client(f"curl -s --fail-early --max-time 1 http://web/?[1-{REQUESTS}] || echo failure"))


def expect_responders(description, hosts):
    start = time.monotonic()
    wait_until(description, lambda: responders() == set(hosts))
    print(f"{description}: {time.monotonic() - start:.1f} s", flush=True)


def start_host_resolver():
    """Stands in for systemd-resolved, and answers that no name exists."""
    Path("host.conf").write_text("nameserver 127.0.0.53\n")
    run("mount --bind host.conf /etc/resolv.conf")
    resolver = socket.socket(type=socket.SOCK_DGRAM)
    resolver.bind(("127.0.0.53", 53))

    def answer():
        while True:
            query, client = resolver.recvfrom(512)
            resolver.sendto(query[:2] + b"\x81\x83" + query[4:], client)

    threading.Thread(target=answer, daemon=True).start()


def check_names():
    [virtual] = in_client("dig +short web.")
    assert in_client("dig +short +tcp shop_web") == [virtual]
    assert set(in_client("dig +short tasks.web")) == set(in_client("dig +short web-0 web-1")) != set()
    assert "NOERROR," in in_client("dig AAAA web")
    assert "NXDOMAIN," in in_client("dig example.com")


def disturb(cluster):
    own, first, second = HOSTS
    cluster.masters[own].kill()
    for host in [own, first]:
        cluster.agents[host].kill()
        cluster.agents[host].wait()
    assert responders() == {first, second}

    ready = Path(f"/proc/{server(first)}/cwd/ready")
    ready.rename(ready.with_name("away"))
    expect_responders("a check fails without agent and master", [second])
    ready.with_name("away").rename(ready)
    expect_responders("the check passes again", [first, second])

    [old] = network_processes(second)
    os.kill(old, signal.SIGKILL)
    wait_until("the agent restarts its network process", lambda: network_processes(second) not in ([], [old]))
    os.kill(network_processes(own)[0], signal.SIGKILL)
    restart_agent(cluster, own)
    expect_responders("an agent starts from its stored directory", [first, second])
    check_names()

    run(f"ip link set v{second} nomaster")
    expect_responders("a host is cut off", [first])
    run(f"ip link set v{second} master eth0")
    os.kill(server(first), signal.SIGKILL)
    expect_responders("the host returns, and a task dies without its agent", [second])
    assert len(in_client("dig +short web-0 web-1")) == 1
    restart_agent(cluster, first)


def restart_agent(cluster, host):
    cluster.agents[host] = cluster.start("agent", host, f"--hostname={host}")
    run(f"curl -skf --retry 100 --retry-delay 1 --retry-all-errors https://{host}:5051/health")


def main():
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    start_host_resolver()
    run("mkdir -p /run/netns; mount -t tmpfs netns /run/netns")
    cluster = Cluster()
    os.environ["MESOS_MASTER"] = f"{HOSTS[0]}:5050"
    try:
        cluster.masters[HOSTS[0]] = cluster.start("master", HOSTS[0], "")
        for host in HOSTS:
            cluster.start_agent(host)
        assert not network_processes("")
        Path("client.toml").write_text(CLIENT)
        Path("web.toml").write_text(WEB)
        run("meseta submit client.toml --wait; meseta submit web.toml --wait")
        expect_responders("both instances are ready", HOSTS[1:])
        check_names()
        [virtual] = in_client("dig +short web")
        disturb(cluster)
    except BaseException:
        subprocess.run("tail -n 15 /tmp/agent-*.log /tmp/agent-*/log/network*", shell=True)
        raise
    finally:
        cluster.stop()
    wait_until("the network processes exit", lambda: not network_processes(""))
    for host in HOSTS:
        assert virtual not in run(f"nsenter --net=/run/netns/{host} nft list ruleset")
        assert run(f"ip -n {host} route").count("\n") == 1


if __name__ == "__main__":
    main()
