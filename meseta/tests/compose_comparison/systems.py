"""Docker Compose and Meseta behind one interface. An instance of either class is one project in one scenario."""

import itertools
import json
import shutil
import subprocess
import time
import urllib.request
from pathlib import Path

from registry import HOST

# A file system in memory, which ends with the suite's namespaces.
SCRATCH = Path("/run/comparison")
PEOPLE = ["ann", "ben"]
# These are free in the suite's own network namespace, and every team may publish them.
PORTS = itertools.count(8000)
# Ends a hang. No scenario depends on this time.
DEADLINE_SECONDS = 180


def until(condition):
    """Returns the first true result of a function."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError("the awaited event has not happened")
        time.sleep(0.2)
    return result


def run(words, variables=None, cwd=None):
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(SCRATCH)} | (variables or {})
    return subprocess.run(words, env=environment, cwd=cwd, input="", text=True, capture_output=True, timeout=DEADLINE_SECONDS)


def output_of(result):
    assert result.returncode == 0, result
    return result.stdout.strip()


def start_daemon(name, words):
    with open(SCRATCH / f"{name}.log", "w") as log:
        subprocess.Popen(words, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(SCRATCH)}, stdout=log, stderr=log)


class Project:
    """The steps and the observations of a history."""

    def __init__(self, name, registry):
        self.name = name.replace("_", "-")
        self.registry = registry
        self.person = PEOPLE[0]
        self.observations = {}
        self.transcript = ""
        self.runs = {}
        self.image = f"{registry.address}/{self.name}"
        self.directory = SCRATCH / type(self).__name__ / self.name
        self.directory.mkdir(parents=True)
        self.port = next(PORTS)
        self.push("one")

    def push(self, build, **settings):
        self.registry.push(self.name, build, **settings)

    def write(self, path, text):
        file = self.directory / path
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)

    def describe(self, file="compose.yaml", top="", **services):
        """Writes a Compose file. Each service has the project's image, and further keys in YAML's flow style."""
        lines = [f"  {name}: {{image: '{self.image}', {keys}}}" for name, keys in services.items()]
        self.write(file, "\n".join([top, "services:", *lines, ""]))

    def hand_over(self, has_own_checkout=False):
        """Lets the second person continue."""
        self.person = PEOPLE[1]
        if has_own_checkout:
            checkout = self.directory.parent / self.person / self.name
            self.directory = shutil.copytree(self.directory, checkout, copy_function=shutil.copy)

    def command(self, *words):
        result = run([self.program, *words], self.variables(), self.directory)
        self.transcript += f"$ {' '.join(words)}\n{result.stdout}{result.stderr}"
        return result

    def up(self, flags="", source=""):
        output_of(self.try_up(flags, source))

    def note(self, label, value):
        assert label not in self.observations, label
        self.observations[label] = value

    def shell(self, service, script):
        """Returns the output of a script in a service's container. The script must succeed."""
        return output_of(self.execute(service, script))

    def note_shell(self, label, service, script):
        self.note(label, self.shell(service, script))

    def run_of(self, service):
        return self.execute(service, "cat /dev/shm/run").stdout

    def note_runs(self, label):
        """Notes the running services, each with the number of different runs that have been seen so far."""
        services = self.running()
        for service in services:
            self.runs.setdefault(service, set()).add(until(lambda: self.run_of(service)))
        self.note(label, " ".join(f"{service}:{len(self.runs[service])}" for service in services))

    def crash(self, service):
        """Lets a service fail, and returns whether it runs again."""
        before = until(lambda: self.run_of(service))
        self.execute(service, "touch /dev/shm/crash")
        until(lambda: self.has_ended(service) or self.run_of(service) not in ["", before])
        return not self.has_ended(service)

    def fetch(self):
        """Returns the page at the published port, or an empty text."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            return opener.open(f"http://{HOST}:{self.port}", timeout=30).read().decode().strip()
        except OSError:
            return ""


class Docker(Project):
    @classmethod
    def start(cls, program, registry, work):
        cls.program = program
        flags = [f"--data-root={work}/docker", f"--insecure-registry={registry.address}", f"--cgroup-parent=/{work.name}"]
        start_daemon("dockerd", ["dockerd", "--storage-driver=vfs", "--exec-opt=native.cgroupdriver=cgroupfs", *flags])
        until(lambda: run(["docker", "version"]).returncode == 0)

    def variables(self):
        return {}

    def try_up(self, flags="", source=""):
        return self.command(*source.split(), "up", "--wait", *flags.split())

    def down(self, flags="", source=""):
        output_of(self.command(*source.split(), "down", *flags.split()))

    def control(self, verb, service):
        output_of(self.command(verb, service))

    def containers(self, status):
        """Returns the service and the ID of each container with a status."""
        filters = [f"--filter=label=com.docker.compose.project={self.name}", f"--filter=status={status}"]
        text = output_of(run(["docker", "ps", *filters, '--format={{.Label "com.docker.compose.service"}} {{.ID}}']))
        return sorted(line.split() for line in text.splitlines())

    def running(self):
        return [service for service, _ in self.containers("running")]

    def has_ended(self, service):
        return service in dict(self.containers("exited"))

    def execute(self, service, script):
        return run(["docker", "exec", dict(self.containers("running")).get(service, "none"), "sh", "-c", script])

    execute_as_person = execute

    def read_reports(self, service):
        self.command("logs", service)

    def remove(self):
        self.describe(none="")
        self.command("-f", "compose.yaml", "down", "--remove-orphans", "--timeout=0")


class Meseta(Project):
    @classmethod
    def start(cls, program, registry, work):
        cls.program = program
        cls.master = f"{HOST}:5050"
        for name, form in [("passwd", "{0}:x:{1}:{1}::/tmp:/bin/sh\n"), ("group", "{0}:x:{1}:\n")]:
            accounts = "".join(form.format(person, number) for number, person in enumerate(PEOPLE, 4201))
            (SCRATCH / name).write_text(Path("/etc", name).read_text() + accounts)
            output_of(run(["mount", "--bind", SCRATCH / name, f"/etc/{name}"]))
        start_daemon("master", [program, "master", f"--ip={HOST}", f"--work_dir={work}/master"])
        login = [program, "auth", "token", "create", f"--master={cls.master}", "--principal=admin", "--role=admin"]
        cls.tokens = {"admin": until(lambda: run(login).stdout.strip())}
        join_token = (work / "master/security/agent_token").read_text().strip()
        flags = [f"--master={cls.master}", f"--ip={HOST}", f"--join_token={join_token}", f"--work_dir={work}/agent"]
        flags += [f"--cgroups_root={work.name}", f"--insecure_registries={registry.address}"]
        start_daemon("agent", [program, "agent", "--resources=cpus:8;mem:8192;disk:50000;ports:[31000-32000]", *flags])
        until(lambda: " active" in cls.administer("host").stdout)
        output_of(cls.administer("team", "create", "web", f"--members={','.join(PEOPLE)}"))
        for person in PEOPLE:
            cls.tokens[person] = output_of(cls.administer("auth", "user", "add", person)).split()[-1]

    @classmethod
    def administer(cls, *words):
        return run([cls.program, *words], {"MESOS_MASTER": cls.master, "MESETA_TOKEN": cls.tokens["admin"]})

    def variables(self):
        return {"MESOS_MASTER": self.master, "MESETA_TOKEN": self.tokens[self.person], "MESETA_TEAM": "web"}

    def try_up(self, flags="", source=""):
        return self.command("up", *source.split(), *flags.split())

    def down(self, flags="", source=""):
        output_of(self.command("down", *source.split(), *flags.split()))

    def control(self, verb, service):
        output_of(self.command(verb, f"{self.name}/{service}", "--wait"))

    def jobs(self):
        jobs = json.loads(output_of(self.administer("job", "list", "--json")))
        prefix = f"{self.name}/"
        return {job["name"].removeprefix(prefix).removesuffix("@web"): job for job in jobs if job["name"].startswith(prefix)}

    def running(self):
        return sorted(service for service, job in self.jobs().items() for _ in range(job["running"]))

    def has_ended(self, service):
        return self.jobs()[service]["state"] in ["failed", "succeeded", "stopped"]

    def execute(self, service, script):
        return self.administer("exec", f"{self.name}/{service}@web", "--", "sh", "-c", script)

    def execute_as_person(self, service, script):
        return self.command("exec", f"{self.name}/{service}", "--", "sh", "-c", script)

    def read_reports(self, service):
        self.command("logs", f"{self.name}/{service}")
        self.command("job", "events")

    def remove(self):
        self.command("down", self.name, "--volumes")
