"""Jobs that show whether a cluster has lost anything."""

import functools
import hashlib
import json
import shutil

from lab import SYSTEM, WORK, eventually, host, url_of

# Its log shows each start and each clean end. A clean end takes longer than systemd would wait by itself for a stray process.
DATABASE = """
name = "db"
type = "service"
resources.cpus = 0.1
kill_grace = "60s"
constraints = ["hostname == {host}"]
volumes = [{{ path = "data", size = "10MB" }}]
command = '''
trap 'trap "" TERM; sleep 6; echo end >> data/log; sync data/log; exit' TERM
echo start >> data/log
sync data/log
while :; do sleep 1; done
'''
"""
WEB = """
name = "web"
type = "service"
resources.cpus = 0.1
network = "cluster"
constraints = ["hostname == {host}"]
ports = [{{ container_port = 80, service_port = 10080 }}]
command = "echo hello > index.html; exec busybox httpd -f -p 80"
"""


@functools.cache
def busybox_image():
    """Returns the URL of an archive with the image `box:1`, which contains only /busybox."""
    directory = WORK / "image"
    directory.mkdir()
    shutil.copy(SYSTEM / "root/bin/busybox", directory)
    host("tar", "--create", "--file", directory / "layer.tar", "--directory", directory, "busybox")
    layer = "sha256:" + hashlib.sha256((directory / "layer.tar").read_bytes()).hexdigest()
    config = {"architecture": "amd64", "os": "linux", "config": {}, "rootfs": {"type": "layers", "diff_ids": [layer]}}
    (directory / "config.json").write_text(json.dumps(config))
    (directory / "manifest.json").write_text(json.dumps([{"Config": "config.json", "RepoTags": ["box:1"], "Layers": ["layer.tar"]}]))
    host("tar", "--create", "--file", WORK / "box.tar", "--directory", directory, "manifest.json", "config.json", "layer.tar")
    return url_of(WORK / "box.tar")


def start_database(master, server):
    """Starts a service with a volume on a server."""
    master.write("db.toml", DATABASE.format(host=server.name).encode())
    master.run("meseta submit db.toml --wait")
    await_database(server, "start")


def database_log(server):
    return " ".join(server.run("cat /var/lib/meseta/agent/volumes/roles/*/*/log").split())


def await_database(server, log):
    """Waits until the database has as many entries in its log as this one, and compares the two."""
    eventually(lambda: len(database_log(server).split()) >= len(log.split()))
    assert database_log(server) == log, database_log(server)


def start_web(master, server):
    """Starts a service in the network 'cluster', with a port on all hosts."""
    master.write("web.toml", WEB.format(host=server.name).encode())
    master.run("meseta submit web.toml --wait")


def await_web(client, server, port=10080):
    """Waits until the service answers a client at the address of a server."""
    eventually(lambda: client.run(f"curl --silent --show-error --max-time 2 {server.address}:{port}") == "hello")


def cluster_id(server):
    return eventually(lambda: server.run("meseta cluster master list | sed -n 's/^cluster //p'"))


def await_masters(server, count):
    """Waits until the cluster has this many masters, and all of them vote and respond."""

    def are_complete():
        rows = server.run("meseta cluster master list | grep :5050").splitlines()
        return len(rows) == count and all(("leader" in row or "follower" in row) and row.endswith("yes") for row in rows)

    eventually(are_complete)


def await_task(master, server):
    """Waits until a server runs a new task."""
    # Beside a service, the task would join the network `cluster`, and get a host name of its own.
    command = f"meseta run --quiet --cpus=0.1 --network=host --constraint='hostname == {server.name}' hostname"
    # If a launch is lost, the command says so on standard error, and the task runs again.
    output = master.run(f"timeout 300 {command} 2>notices || {{ cat notices; false; }}")
    assert output == server.name, output
