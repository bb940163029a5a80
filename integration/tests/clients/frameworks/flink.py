"""flink.py SOFTWARE MASTERS: runs a session cluster of Flink, which needs a further task manager from each leader."""
import shlex
import subprocess
import sys
from pathlib import Path

from support import JAVA, SOFTWARE, WORK, call, free_port, report, start, until

port = free_port()
classes = f"{SOFTWARE}/pyflink/lib/*:{SOFTWARE}/hadoop.jar"
for name in "bin", "conf":
    (WORK / name).mkdir()
# The package on PyPI has only the jars, so this script replaces the one of Flink's archive.
script = WORK / "bin/mesos-taskmanager.sh"
script.write_text(f"""#!/bin/sh
exec {shlex.join(JAVA)} $JVM_ARGS -Dlog4j.configurationFile={WORK}/conf/log4j.properties -cp '{classes}' \\
    org.apache.flink.mesos.entrypoint.MesosTaskExecutorRunner "$@"
""")
script.chmod(0o755)
(WORK / "conf/log4j.properties").write_text(
    "rootLogger.level = INFO\nrootLogger.appenderRef.out.ref = out\nappender.out.name = out\nappender.out.type = CONSOLE\n")
(WORK / "conf/flink-conf.yaml").write_text(f"""
mesos.master: {sys.argv[2]}
mesos.resourcemanager.tasks.cpus: 1
jobmanager.rpc.address: 127.0.0.1
jobmanager.rpc.port: {free_port()}
rest.address: 127.0.0.1
rest.port: {port}
taskmanager.memory.process.size: 1024m
taskmanager.numberOfTaskSlots: 1
resourcemanager.taskmanager-timeout: 600000
heartbeat.timeout: 300000
akka.ask.timeout: 120 s
web.timeout: 120000
""")
(WORK / "lib").mkdir()
variables = {f"FLINK_{name.upper()}_DIR": str(WORK / name) for name in ("bin", "conf", "lib")}
logging = f"-Dlog4j.configurationFile={WORK}/conf/log4j.properties"
start("flink", [logging, "-cp", classes, "org.apache.flink.mesos.entrypoint.MesosSessionClusterEntrypoint"], variables)
until("Flink's API", lambda: call(f"http://127.0.0.1:{port}/overview"))


def run_job(slots):
    """Runs a job that needs this many task managers, and returns their names."""
    client = subprocess.Popen([*JAVA, "-cp", classes, Path(__file__).with_name("FlinkCount.java"), str(port), str(slots)])
    try:
        until(f"the end of a job with {slots} slots", lambda: client.poll() is not None)
    finally:
        client.kill()
    assert client.returncode == 0
    return {manager["id"] for manager in call(f"http://127.0.0.1:{port}/taskmanagers")["taskmanagers"]}


first = run_job(1)
report("waiting for a failover")
until("a new subscription", lambda: "Reconnected to a new Mesos master" in (WORK / "flink.log").read_text())
both = run_job(2)
assert len(first) == 1 and len(both) == 2 and first < both, (first, both)
report("all done")
