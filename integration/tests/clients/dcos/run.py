"""Runs the tests for Marathon and Metronome that come with dcoscli 0.6.1, without changing them.

usage: run.py MASTER DNS [ARGUMENTS OF PYTEST]

MASTER is the host:port of a cluster with two agents, and DNS is that of the HTTP API of 'meseta cluster dns'.
The script writes its files into the working directory.
"""

import os
import shutil
import sys
import sysconfig
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

import definitions

MODULES = ["job", "marathon", "marathon_debug", "marathon_groups", "marathon_pod"]

# These tests run too, and the script fails if one of them passes.
EXPECTED_FAILURES = {
    "test_job.py::test_version": "expects the client's version to be SNAPSHOT",
    "test_marathon.py::test_version": "expects the client's version to be SNAPSHOT",
    "test_job.py::test_schema_config": "compares the client's own output with a file that the wheel lacks",
    "test_marathon.py::test_update_invalid_request": "expects status 400, but its comment names Meseta's reply as the newer one",
    "test_marathon.py::test_leader_delete": "expects a client of Marathon to cause an outage, which Meseta refuses",
}


class ExpectedFailures:
    """A plugin for pytest that marks the tests in EXPECTED_FAILURES."""

    def pytest_collection_modifyitems(self, items):
        for item in items:
            reason = EXPECTED_FAILURES.get(f"{item.path.name}::{item.name}")
            if reason:
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))


def start_gateway(dns):
    """Stands in for the gateway of DC/OS, because the client has no setting for the address of DNS. Returns its port."""

    class Redirect(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(307)
            self.send_header("Location", f"http://{dns}{self.path.removeprefix('/mesos_dns')}")
            self.end_headers()

    server = ThreadingHTTPServer(("127.0.0.1", 0), Redirect)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def configure_client(master, gateway_port):
    """Attaches the client to the cluster."""
    cluster = Path("settings/clusters/meseta")
    cluster.mkdir(parents=True)
    (cluster / "attached").touch()
    settings = cluster / "dcos.toml"
    settings.touch(mode=0o600)
    settings.write_text(
        f'[core]\ndcos_url = "http://127.0.0.1:{gateway_port}"\nmesos_master_url = "http://{master}/"\ntimeout = 60\n'
        f'[marathon]\nurl = "http://{master}/"\n'
        f'[job]\nurl = "http://{master}/"\n'
    )
    os.environ["DCOS_DIR"] = str(Path("settings").resolve())
    os.environ["PATH"] = sysconfig.get_path("scripts") + os.pathsep + os.environ["PATH"]


def main():
    """Arranges the files as in the client's repository, and returns the exit status of pytest."""
    master, dns, *arguments = sys.argv[1:]
    packages = Path(sysconfig.get_path("purelib"))
    shutil.copytree(packages / "tests", "tests")
    Path("tests/__init__.py").touch()
    Path("dcoscli").symlink_to(packages / "dcoscli")
    definitions.write_all(Path("tests/data"))
    configure_client(master, start_gateway(dns))
    files = [f"tests/integrations/test_{module}.py" for module in MODULES]
    options = ["-v", "-ra", "--tb=short", "--disable-warnings"]
    return pytest.main(options + files + arguments, plugins=[ExpectedFailures()])


if __name__ == "__main__":
    sys.exit(main())
