"""The job of a worker, and the code that travels to it."""

import io
import json
import os
import re
import secrets
import shlex
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterable, Mapping
from contextlib import suppress
from importlib import resources
from pathlib import Path
from types import ModuleType
from typing import Any

import cloudpickle

import meseta
from meseta import _blob
from meseta._actor import Spawn
from meseta._blob import Origin
from meseta._bridge import JobOrder
from meseta._wire import VALUE_DIRECTORY
from meseta.client import Client
from meseta.errors import MesetaError, NotFoundError
from meseta.models import JobPlan, JobSpec

PYTHON_VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"
# The executor sets these fields of the job file itself, or needs their defaults.
RESERVED_FIELDS = frozenset(
    ["name", "type", "command", "args", "array", "nodes", "retries", "retry_on", "docker"]
)
FUNCTION_CPUS = 1
# Most actors wait most of the time, and a program needs all its actors at once.
ACTOR_CPUS = 0.1
DEFAULT_MEM = "512MB"
MAX_CLASS_NAME_CHARS = 20
# The amounts of a job file that each rank of a group needs for itself.
RANK_RESOURCES = ("cpus", "mem", "gpus", "disk")
# Without these, numerical libraries start a thread for each core of the host. OpenBLAS, MKL, numexpr and
# PyTorch all read the first.
THREAD_VARIABLES = ("OMP_NUM_THREADS", "NUMBA_NUM_THREADS", "POLARS_MAX_THREADS", "RAYON_NUM_THREADS")


class WorkerTemplate:
    """The settings that all workers of an executor have in common. Creating it uploads the project."""

    def __init__(
        self,
        client: Client | None,
        *,
        name: str,
        python: str | None,
        project: str | os.PathLike[str] | None,
        modules: Iterable[ModuleType],
        lease_secs: float,
        fields: Mapping[str, Any],
    ) -> None:
        reserved = RESERVED_FIELDS.intersection(fields)
        if reserved:
            raise ValueError(f"the job of a worker cannot have these fields: {', '.join(sorted(reserved))}")
        spec = JobSpec(name=name, type="batch", **fields)
        directory = None if project is None else Path(project).resolve()
        if directory is not None and is_locked(directory):
            preparation = install_project(python)
        else:
            own = [sys.executable] if spec.image is None else []
            candidates = [python] if python else [*own, f"python{PYTHON_VERSION}", "python3"]
            preparation = find_first("python", candidates)
        self._preparation = preparation
        self._import_paths = import_paths(directory) if directory else []
        self.archive = _blob.store([archive_modules(modules)], [], Origin.ARGUMENT)
        self.lease_secs = lease_secs
        self.client = client or Client()
        if directory is not None:
            spec.workplace = "upload"
            spec.project = upload_project(self.client, directory, spec)
        self.has_project = directory is not None
        self._spec = spec

    def for_functions(self) -> JobOrder:
        """Returns the job of the workers that run functions."""
        return self._order(self._spec.name, self._fields(FUNCTION_CPUS, {}))

    def for_actor(self, options: Spawn) -> JobOrder:
        """Returns the job of an actor. Actors of the same class and size share it."""
        return self._order(self._name_of(options), self._fields_of_actor(options))

    def for_group(self, options: Spawn) -> JobOrder:
        """Returns the job of a group, on as few hosts as possible. It asks the masters."""
        size = options.replicas
        counts = [options.per_host] if options.per_host else [n for n in range(size, 0, -1) if size % n == 0]
        possible = []
        for per_host in counts if len(counts) > 1 else []:
            # The submission explains it if the cluster refuses all shapes, or is away.
            with suppress(MesetaError, ValueError):
                if self._plan(self._fields_of_ranks(options, per_host), size // per_host).fits:
                    possible = [per_host]
                    break
                possible.append(per_host)
        per_host = possible[0] if possible else counts[-1]
        order = self._order(self._name_of(options), self._fields_of_ranks(options, per_host))
        return order._replace(nodes=size // per_host, processes=per_host)

    def command(self, worker: int, archive: str, variables: Mapping[str, int]) -> str:
        """Returns the shell command that starts a worker. Its standard input is the socket to the relay."""
        arguments = shlex.join([PYTHON_VERSION, str(worker), *self._import_paths])
        commands = [
            "exec 3<&0 </dev/null",
            *(f"export {name}={value}" for name, value in variables.items()),
            f"threads=$((MESETA_WHOLE_CPUS / {variables.get('LOCAL_WORLD_SIZE', 1)}))",
            *(f'export {name}="${{{name}:-$((threads > 0 ? threads : 1))}}"' for name in THREAD_VARIABLES),
            self._preparation,
            f'exec "$python" -u "$MESOS_SANDBOX/{VALUE_DIRECTORY}/{archive}" {arguments}',
        ]
        return "; ".join(commands)

    def _name_of(self, options: Spawn) -> str:
        label = re.sub("[^a-z0-9]", "", options.class_name.lower())[:MAX_CLASS_NAME_CHARS] or "actor"
        return f"{self._spec.name}-{label}"

    def _plan(self, fields: dict[str, Any], nodes: int) -> JobPlan:
        job = fields | {"name": f"{self._spec.name}-plan", "type": "batch", "command": "true", "nodes": nodes}
        request = self.client._submission(JobSpec.model_validate(job))
        request.require_fit = True
        return self.client._transport.post("/jobs/plan", request, JobPlan)

    def _order(self, name: str, fields: dict[str, Any]) -> JobOrder:
        return JobOrder(name, json.dumps(fields, sort_keys=True))

    def _fields_of_actor(self, options: Spawn) -> dict[str, Any]:
        fields = self._fields(FUNCTION_CPUS if options.is_group else ACTOR_CPUS, options.resources)
        # Functions that wait for an actor must not occupy its room.
        return fields | {"priority": fields.get("priority", 0) + 1}

    def _fields_of_ranks(self, options: Spawn, per_host: int) -> dict[str, Any]:
        fields = self._fields_of_actor(options)
        size = fields["resources"]
        size.update({name: multiply(size[name], per_host) for name in RANK_RESOURCES if name in size})
        return fields

    def _fields(self, default_cpus: float, own: Mapping[str, Any]) -> dict[str, Any]:
        fields = self._spec.to_dict()
        del fields["name"], fields["type"]
        if fields.get("network") == "host":
            # Pools always use the addresses of their hosts.
            del fields["network"]
        if team := self._spec.team or self.client.team:
            fields["team"] = team
        size = {**fields["resources"], **own}
        if own.get("gpus") == 0:
            size.pop("gpu_type", None)
            size.pop("gpu_mem", None)
        if not size.get("gpus"):
            size = {"cpus": default_cpus, "mem": DEFAULT_MEM} | size
        return fields | {"resources": size}


def multiply(amount: float | str, factor: int) -> float | str:
    """Multiplies a number, or an amount with a unit such as `"2GB"`."""
    if isinstance(amount, str):
        return re.sub(r"^\d+(\.\d+)?", lambda number: f"{float(number[0]) * factor:.12g}", amount)
    return round(amount * factor, 3)


def find_first(variable: str, programs: list[str]) -> str:
    """Returns a command that sets a variable to the first program that exists, or else to the last one."""
    return f'for {variable} in {shlex.join(programs)}; do command -v "${variable}" >/dev/null && break; done'


def is_locked(project: Path) -> bool:
    """Reports whether a project has an environment to install, as opposed to only files."""
    if not project.is_dir():
        raise ValueError(f"the project {project} is not a directory")
    has_lock = (project / "uv.lock").exists()
    if not has_lock and (project / "pyproject.toml").exists():
        raise ValueError(f"the project {project} has no uv.lock; run 'uv lock' there")
    return has_lock


def install_project(python: str | None) -> str:
    """Returns commands that install the uploaded `uv.lock`, and set the variable `python`."""
    missing = "project= needs the program uv; install it on the agents, or choose an image= that has it"
    # This package travels by itself, and the lock file may name a path for it that only the owner has.
    flags = ["--quiet", "--frozen", "--no-install-package=meseta", f"--python={python or PYTHON_VERSION}"]
    commands = [
        find_first("uv", [shutil.which("uv") or "uv", "uv"]),
        f'command -v "$uv" >/dev/null || {{ echo {shlex.quote(missing)} >&2; exit 127; }}',
        '[ -w "$HOME" ] || export HOME="$MESOS_SANDBOX"',
        'export UV_PROJECT_ENVIRONMENT="$MESOS_SANDBOX/.venv"',
        f'"$uv" sync --project="$MESOS_SANDBOX" {shlex.join(flags)} || exit',
        'export PATH="$UV_PROJECT_ENVIRONMENT/bin:$PATH"',
        "python=python",
    ]
    return "; ".join(commands)


def import_paths(project: Path) -> list[str]:
    """Returns the directories of the project from which this process imports, such as that of the script."""
    paths = [Path(entry).resolve() for entry in sys.path]
    own = [path for path in paths if path.is_relative_to(project) and "site-packages" not in path.parts]
    return [str(path.relative_to(project)) for path in dict.fromkeys([*own, project])]


def upload_project(client: Client, project: Path, worker: JobSpec) -> str:
    """Returns the hash of the upload. The program uploads only for a job, so it submits a deferred one."""
    name = f"{worker.name}-upload-{secrets.token_hex(4)}"
    # The job has no lease. If this process is killed, a held job would stay forever.
    arguments = ["submit", f"--name={name}", "--workplace=upload", "--begin=10m", "--cpus=0.1", "--mem=32MB"]
    if team := worker.team or client.team:
        arguments.append(f"--team={team}")
        name = f"{name}@{team}"
    if worker.image is not None:
        # A team may be allowed to run only images.
        arguments.append(f"--image={worker.image}")
    if worker.user:
        # Only jobs with the same account can read the private files of an upload.
        arguments.append(f"--user={worker.user}")
    try:
        client._transport.run_program([*arguments, "--command=true"], project)
    except subprocess.CalledProcessError as error:
        raise MesetaError(f"cannot upload the project {project}: {error.stderr.strip()}") from None
    finally:
        with suppress(NotFoundError):
            client.job(name).change("stop")
    return str(client.job(name).status().spec["project"])


def archive_modules(modules: Iterable[ModuleType]) -> bytes:
    """Returns the program of a worker: cloudpickle, this package, and the package of each module."""
    buffer = io.BytesIO()
    names = {module.__name__.partition(".")[0] for module in [cloudpickle, meseta, *modules]}
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False) as archive:
        archive.writestr("__main__.py", resources.files("meseta").joinpath("_worker_main.py").read_bytes())
        for name in sorted(names):
            module = sys.modules[name]
            if hasattr(module, "__path__"):
                for directory in module.__path__:
                    for path in Path(directory).rglob("*"):
                        relative = path.relative_to(directory)
                        if not any(part.startswith((".", "__pycache__")) for part in relative.parts):
                            archive.write(path, name / relative)
            elif file := getattr(module, "__file__", None):
                archive.write(file, Path(file).name)
            else:
                raise ValueError(f"cannot send the module {name}, because it has no file")
    return buffer.getvalue()
