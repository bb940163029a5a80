"""The four tenants. Each one uses whole hosts, and has the same settings in both runs, except for the size of its cluster."""
import itertools
import shlex
import socket
import threading
import time
from pathlib import Path

from cluster import WORK, fetch, in_background, until
from workload import BASE_INSTANCES, HOST_CPUS, HOST_MEGABYTES, Job

SOURCES = Path(__file__).resolve().parent
# Spark and Flink release a host that has been idle for this long.
IDLE_SECONDS = 5
# Spark adds this to the heap of an executor.
SPARK_OVERHEAD_MEGABYTES = 384


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class BatchTenant:
    """A tenant whose method 'run' returns when the job has succeeded."""

    IDLE_HOSTS = 0

    def warm_up(self):
        self.run(Job(0, hosts=1, seconds=1))


class JavaTenant(BatchTenant):
    """A tenant with one JVM that submits all its jobs. JobReader.java describes the protocol."""

    def __init__(self, process):
        self.process = process
        self.numbers = itertools.count()
        self.endings = {}
        self.lock = threading.Lock()
        in_background(self.read_endings)

    @staticmethod
    def compile(machine, javac, name, jars):
        """Compiles a class, and returns its directory."""
        classes = WORK / name
        machine.run([javac, "-proc:none", "-cp", jars, "-d", classes, SOURCES / f"{name}.java", SOURCES / "JobReader.java"])
        return classes

    def read_endings(self):
        for line in self.process.stdout:
            if line.startswith("ended "):
                self.endings[int(line.split()[1])].set()

    def run(self, job):
        with self.lock:
            number = next(self.numbers)
            self.endings[number] = threading.Event()
            print(number, job.hosts * HOST_CPUS, job.seconds, file=self.process.stdin, flush=True)
        self.endings[number].wait()


class Spark(JavaTenant):
    """One application with dynamic allocation."""

    def __init__(self, machine, cluster):
        home = machine.installed("spark") / "pyspark"
        java_home = machine.installed("spark") / "java"
        classes = self.compile(machine, java_home / "bin/javac", "SparkJobs", f"{home}/jars/*")
        settings = {
            "master": f"mesos://{cluster.address}",
            "app.name": "spark",
            "mesos.role": "spark",
            "mesos.executor.home": home,
            "executorEnv.SPARK_HOME": home,
            "executorEnv.JAVA_HOME": java_home,
            "executor.extraClassPath": classes,
            "executor.cores": HOST_CPUS,
            "executor.memory": f"{HOST_MEGABYTES - SPARK_OVERHEAD_MEGABYTES}m",
            "dynamicAllocation.enabled": "true",
            "dynamicAllocation.shuffleTracking.enabled": "true",
            "dynamicAllocation.executorIdleTimeout": f"{IDLE_SECONDS}s",
            "task.maxFailures": 1,
            "driver.host": "127.0.0.1",
            "ui.enabled": "false",
        }
        options = [f"-Dspark.{name}={value}" for name, value in settings.items()]
        options += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("sun.nio.ch", "java.nio", "java.lang.invoke")]
        command = [java_home / "bin/java", *options, "-cp", f"{classes}:{home}/jars/*", "SparkJobs"]
        super().__init__(machine.start("spark", command, {"MESOS_NATIVE_JAVA_LIBRARY": machine.library}, has_pipes=True))


class Flink(JavaTenant):
    """One session cluster, which places its task managers with Fenzo."""

    def __init__(self, machine, cluster):
        software = machine.installed("java-frameworks")
        jars = f"{software}/pyflink/lib/*:{software}/hadoop.jar"
        classes = self.compile(machine, software / "java/bin/javac", "FlinkJobs", jars)
        home = WORK / "flink"
        java = [f"{software}/java/bin/java", f"-Dlog4j.configurationFile={home}/conf/log4j.properties", "-cp", f"{classes}:{jars}"]
        port = free_port()
        self.install(home, java, {
            "mesos.master": cluster.address,
            "mesos.resourcemanager.framework.role": "flink",
            "mesos.resourcemanager.tasks.cpus": HOST_CPUS,
            "taskmanager.numberOfTaskSlots": HOST_CPUS,
            "taskmanager.memory.process.size": f"{HOST_MEGABYTES}m",
            # Flink never withdraws a request for a task manager, so it must not request more than its cluster has.
            "slotmanager.number-of-slots.max": len(cluster.hosts) * HOST_CPUS,
            "resourcemanager.taskmanager-timeout": IDLE_SECONDS * 1000,
            "slot.idle.timeout": 1000,
            "slot.request.timeout": 3_600_000,
            "heartbeat.timeout": 300_000,
            "akka.ask.timeout": "120 s",
            "web.timeout": 120_000,
            "jobmanager.rpc.address": "127.0.0.1",
            "jobmanager.rpc.port": free_port(),
            "rest.address": "127.0.0.1",
            "rest.port": port,
        })
        variables = {f"FLINK_{name.upper()}_DIR": str(home / name) for name in ("bin", "conf", "lib")}
        variables["MESOS_NATIVE_JAVA_LIBRARY"] = machine.library
        machine.start("flink", [*java, "org.apache.flink.mesos.entrypoint.MesosSessionClusterEntrypoint"], variables)
        until("Flink's API answers", lambda: fetch(f"http://127.0.0.1:{port}/overview"))
        super().__init__(machine.start("flink-client", [*java, "FlinkJobs", str(port)], has_pipes=True))

    @staticmethod
    def install(home, java, settings):
        for name in "bin", "conf", "lib":
            (home / name).mkdir(parents=True)
        # The package on PyPI has only the jars, so this script replaces the one of Flink's archive.
        script = home / "bin/mesos-taskmanager.sh"
        script.write_text(f'#!/bin/sh\nexec {shlex.join(java)} $JVM_ARGS org.apache.flink.mesos.entrypoint.MesosTaskExecutorRunner "$@"\n')
        script.chmod(0o755)
        (home / "conf/flink-conf.yaml").write_text("".join(f"{name}: {value}\n" for name, value in settings.items()))
        (home / "conf/log4j.properties").write_text(
            "rootLogger.level = INFO\nrootLogger.appenderRef.out.ref = out\n"
            "appender.out.name = out\nappender.out.type = CONSOLE\nappender.out.target = SYSTEM_ERR\n"
            "appender.out.layout.type = PatternLayout\nappender.out.layout.pattern = %d{HH:mm:ss} %p %c{1}: %m%n\n")


class Mpi(BatchTenant):
    """Scripts for sbatch, which start a rank of Open MPI on each of their nodes."""

    def __init__(self, machine, cluster):
        self.cluster = cluster
        self.logs = machine.logs
        machine.run(["mpicc.openmpi", "-std=gnu23", SOURCES / "ranks.c", "-o", WORK / "ranks"])

    def run(self, job):
        self.cluster.run([
            "sbatch", "--wait", "--reservation=mpi", f"--nodes={job.hosts}", "--ntasks-per-node=1",
            f"--cpus-per-task={HOST_CPUS}", f"--mem={HOST_MEGABYTES}M", f"--output={self.logs}/mpi-%j.log",
            # The queue plans with time limits, in minutes. This one leaves room for a slow start.
            "--time=2",
            f"--wrap=OMPI_MCA_pml=ob1 OMPI_MCA_btl=self,tcp srun ./ranks {job.hosts} {job.seconds}",
        ])


class Service:
    """A service that is scaled to the size that the workload wants."""

    IDLE_HOSTS = BASE_INSTANCES

    def __init__(self, _machine, cluster):
        self.cluster = cluster

    def warm_up(self):
        self.cluster.run([
            "meseta", "submit", "--name=web", "--role=service", "--network=host", f"--instances={BASE_INSTANCES}",
            f"--cpus={HOST_CPUS}", f"--mem={HOST_MEGABYTES}MB", "--wait", "--", "sleep", "infinity",
        ])

    def run(self, job):
        ends_at = time.monotonic() + job.seconds
        self.cluster.run(["meseta", "scale", "web", str(job.hosts)])
        time.sleep(max(0, ends_at - time.monotonic()))
        self.cluster.run(["meseta", "scale", "web", str(BASE_INSTANCES)])


KINDS = {"spark": Spark, "flink": Flink, "mpi": Mpi, "service": Service}
