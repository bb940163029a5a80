"""singularity.py SOFTWARE MASTERS: runs a service with Singularity, reads its log, and scales it under a new leader."""
import json
import os
import sys

from support import SOFTWARE, WORK, call, free_port, report, start, until

# The daemons would trust root and their own user without a login.
NOBODY = 65534
masters = sys.argv[2]
jar = str(SOFTWARE / "singularity.jar")
zookeeper_port = free_port()
port = free_port()
api = f"http://127.0.0.1:{port}/singularity/api"
os.chown(WORK, NOBODY, NOBODY)
(WORK / "settings.yaml").write_text(json.dumps({
    "server": {"type": "simple", "applicationContextPath": "/singularity", "connector": {"type": "http", "bindHost": "127.0.0.1", "port": port}},
    "hostname": "127.0.0.1",
    "mesos": {
        "master": masters, "frameworkName": "Singularity", "frameworkId": "Singularity", "frameworkFailoverTimeout": 3600,
        "mesosUsername": "singularity", "mesosPassword": "secret",
    },
    "zookeeper": {"quorum": f"127.0.0.1:{zookeeper_port}", "zkNamespace": "singularity", "sessionTimeoutMillis": 60000, "connectTimeoutMillis": 60000},
}))
# Singularity stores its own state in ZooKeeper, whose server is in the same jar.
server = ["-Dzookeeper.jmx.log4j.disable=true", "-cp", jar, "org.apache.zookeeper.server.ZooKeeperServerMain"]
start("zookeeper", [*server, str(zookeeper_port), "zookeeper", "6000"], user=NOBODY)
start("singularity", ["-jar", jar, "server", "settings.yaml"], user=NOBODY)


def log():
    return (WORK / "singularity.log").read_text()


def healthy_tasks():
    return [task["id"] for task in call(f"{api}/requests/request/web")["taskIds"]["healthy"]]


def output_of(task):
    return call(f"{api}/sandbox/{task}/read?path=stdout&offset=0&length=10000")["data"]


def is_refused(task):
    try:
        sys.exit(f"the sandbox is open: {output_of(task)}")
    except OSError:
        return "Got HTTP 401 from Mesos agent" in log()


until("a request", lambda: call(f"{api}/requests", {"id": "web", "requestType": "SERVICE", "instances": 1}))
deploy = {
    "requestId": "web", "id": "1", "command": "echo hello; exec sleep 3600", "skipHealthchecksOnDeploy": True,
    "resources": {"cpus": 0.1, "memoryMb": 64, "numPorts": 0, "diskMb": 16},
}
until("a deploy", lambda: call(f"{api}/deploys", {"deploy": deploy}))
until("an active deploy", lambda: call(f"{api}/requests/request/web").get("activeDeploy"))
[first] = until("a task", healthy_tasks)
until("a refusal of the agent", lambda: is_refused(first))
report("the sandbox is closed")
until("the output", lambda: "hello" in output_of(first))

report("waiting for a failover")
until("a new subscription", lambda: log().count("subscribed - Acquired") >= 2)
until("a new size", lambda: call(f"{api}/requests/request/web/scale", {"instances": 2}, "PUT"))
until("a second task", lambda: len(healthy_tasks()) == 2)
assert first in healthy_tasks()
report("all done")
