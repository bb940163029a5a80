"""A temporary cluster on this host, for tests and experiments."""

import os
import re
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from meseta._login import find_program
from meseta.client import Client
from meseta.errors import MesetaError

_START_TIMEOUT_SECS = 60
# The cluster deletes the sandboxes of all its tasks, which takes minutes on a busy disk.
_STOP_TIMEOUT_SECS = 600
_POLL_INTERVAL_SECS = 0.02
_ADDRESS = re.compile(r"http://(127\.0\.0\.1:\d+)\D")
# Ends the cluster when its input closes, which also happens if this process is killed.
_GUARD = 'exec 3<&0; (read -r line <&3; kill 0) & exec "$@" </dev/null 3<&-'


class LocalCluster:
    """Starts `meseta local` on a free port. `close` or the end of a `with` block removes the cluster.

    Args:
        agents: Number of agents.
        resources: Resources that each agent offers. They need not exist, so tests fit on any host.

    Attributes:
        address: The master as `HOST:PORT`.
        client: A client with the rights of an administrator.
        environment: Variables that make `Client()` and the `meseta` command use this cluster.

    Raises:
        MesetaError: The cluster cannot start. The message contains its output.
    """

    def __init__(self, agents: int = 2, resources: str = "cpus:4;mem:4096") -> None:
        with ExitStack() as cleanup:
            directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="meseta-python-")))
            self.environment = {
                "XDG_CONFIG_HOME": str(directory),
                "MESETA_CONTEXT": "test",
                "MESETA_TOKEN": "",
                "MESETA_TEAM": "",
            }
            self._log = directory / "log"
            command = [find_program(), "local", "--port=0", f"--agents={agents}", f"--resources={resources}"]
            inherited = {name: value for name, value in os.environ.items() if not name.startswith("MESOS_")}
            with self._log.open("wb") as log:
                self._process = subprocess.Popen(
                    ["/bin/sh", "-c", _GUARD, "sh", *command],
                    env=inherited | self.environment | {"MESETA_CONTEXT": ""},
                    stdin=subprocess.PIPE,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            cleanup.callback(self._stop)
            self.address = self._await_address()
            contexts = directory / "meseta/contexts.toml"
            contexts.parent.mkdir(exist_ok=True)
            contexts.write_text(f'[contexts.test]\nmasters = ["{self.address}"]\n')
            self.client = cleanup.enter_context(Client(environment=self.environment))
            self._cleanup = cleanup.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stops the cluster with its tasks, and removes its files."""
        self._cleanup.close()

    def _await_address(self) -> str:
        deadline = time.monotonic() + _START_TIMEOUT_SECS
        while self._process.poll() is None and time.monotonic() < deadline:
            if found := _ADDRESS.search(self._log.read_text(errors="replace")):
                return found[1]
            time.sleep(_POLL_INTERVAL_SECS)
        raise MesetaError(f"the local cluster has not started:\n{self._log.read_text(errors='replace')}")

    def _stop(self) -> None:
        with self._process:
            self._process.terminate()
            try:
                self._process.wait(_STOP_TIMEOUT_SECS)
            except subprocess.TimeoutExpired:
                self._process.kill()
                raise MesetaError("the local cluster has not stopped in time; its tasks may remain") from None
