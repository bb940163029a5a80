#!/usr/bin/env python3
"""Measures an actor service beside pgbench and Pekko, one after the other on this host.

    cargo build --release -p meseta -p meseta-chaos
    bench/actor_services/run.py target/release/meseta target/release/bank-program

Run it as an ordinary user who has no practice cluster, because it starts and deletes one. It needs Debian's PostgreSQL, Maven 3.10, and Java 25.
"""

import contextlib
import glob
import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

MESETA, BANK = (os.path.abspath(path) for path in sys.argv[1:3])
SOURCES = Path(__file__).resolve().parent
POSTGRES = glob.glob("/usr/lib/postgresql/*/bin")[0]
CALLS = 500_000


def output_of(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout.strip()


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return str(probe.getsockname()[1])


def resident_megabytes(pids):
    pages = sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids)
    return pages * os.sysconf("SC_PAGE_SIZE") >> 20


def memory_of_tasks():
    pids = output_of("pgrep", "-u", str(os.getuid()), "-f", "^[^ ]*meseta-actors --meseta-service-task").split()
    return f"{resident_megabytes(pids)} MB in {len(pids)} tasks"


def measure_pgbench(port):
    server = ["-h", "127.0.0.1", "-p", port, "-U", "bank", "postgres"]
    table = "CREATE TABLE counters AS SELECT generate_series(1, 1000) AS id, 0 AS count; ALTER TABLE counters ADD PRIMARY KEY (id)"
    output_of("psql", "-c", table, *server)
    Path("update.sql").write_text("\\set id random(1, 1000)\nUPDATE counters SET count = count + 1 WHERE id = :id;\n")
    for clients in ["8", "64"]:
        report = output_of(f"{POSTGRES}/pgbench", "-n", "-M", "prepared", "-f", "update.sql", "-j2", "-T10", "-c", clients, *server)
        print(f"pgbench with {clients} clients:", report.splitlines()[-1])


def measure_meseta(port):
    output_of(BANK, "deploy")
    output_of(BANK, "measure", "--in_memory")
    print("Meseta, in memory:", output_of(BANK, "measure", "--in_memory", f"--calls={CALLS}"), "and", memory_of_tasks())
    print("Meseta, durable in the masters:", output_of(BANK, "measure", "--calls=50000"))
    output_of(MESETA, "secret", "set", "database", input=f"postgres://bank@127.0.0.1:{port}/postgres")
    output_of(BANK, "deploy", "--postgres=database")
    print("Meseta, durable in PostgreSQL:", output_of(BANK, "measure", "--calls=200000"))
    for actors in [250_000, 1_000_000]:
        rate = output_of(BANK, "measure", f"--actors={actors}", f"--calls={actors}")
        print(f"Meseta, {actors} stored actors:", rate, "and", memory_of_tasks())


def measure_pekko(stack):
    output_of("mvn", "-q", "-f", SOURCES / "pom.xml", "dependency:copy-dependencies", f"-DoutputDirectory={Path.cwd()}/jars")
    output_of("javac", "-cp", "jars/*", "-d", ".", SOURCES / "PekkoMeters.java")
    ports = [free_port() for _ in range(4)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    nodes = [
        stack.enter_context(subprocess.Popen(["java", "-cp", ".:jars/*", "PekkoMeters", role, port, ports[0]], **pipes))
        for role, port in zip(["server", "server", "server", "client"], ports)
    ]
    # The first two rounds let the cluster form, and the compiler of the JVM finish.
    for calls in [1000, CALLS, CALLS]:
        print(calls, file=nodes[3].stdin, flush=True)
        rate = next(line for line in nodes[3].stdout if "calls per second" in line).strip()
    print("Pekko, in memory:", rate, "and", resident_megabytes(node.pid for node in nodes[:3]), "MB in 3 nodes")


def main():
    sys.stdout.reconfigure(line_buffering=True)
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        with contextlib.ExitStack() as stack:
            port = free_port()
            output_of(f"{POSTGRES}/initdb", "-D", "data", "--username=bank", "--auth=trust")
            output_of(f"{POSTGRES}/pg_ctl", "start", "-D", "data", "--log=log", "-o", f"-k . -h 127.0.0.1 -p {port}")
            stack.callback(output_of, f"{POSTGRES}/pg_ctl", "stop", "-D", "data", "--mode=immediate")
            measure_pgbench(port)
            output_of(MESETA, "local", "start", "--agents=3", "--resources=cpus:4;mem:4096")
            stack.callback(output_of, MESETA, "local", "stop", "--delete")
            measure_meseta(port)
        with contextlib.ExitStack() as stack:
            measure_pekko(stack)


if __name__ == "__main__":
    main()
